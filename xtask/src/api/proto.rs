//! Reads protocol files with their comments. It knows the form in which this project writes them: one item in a line, and
//! comments above it.

use std::collections::{BTreeMap, BTreeSet};

/// The services, messages and enums of all files.
#[derive(Debug, Default)]
pub(super) struct Schema {
    /// Comments by name.
    pub(super) services: BTreeMap<String, String>,
    /// By `service.method`.
    pub(super) methods: BTreeMap<String, Method>,
    pub(super) messages: Vec<Message>,
    /// The names of their values.
    enums: BTreeMap<String, Vec<String>>,
}

#[derive(Debug)]
pub(super) struct Method {
    pub(super) comment: String,
    pub(super) request: Part,
    pub(super) response: Part,
}

/// The message of a request or an answer.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) message: String,
    pub(super) is_stream: bool,
}

#[derive(Debug)]
pub(super) struct Message {
    pub(super) name: String,
    pub(super) comment: String,
    pub(super) fields: Vec<Field>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Field {
    pub(super) name: String,
    is_list: bool,
    /// Without the name of its package.
    kind: String,
    pub(super) comment: String,
}

/// The item whose lines are being read.
enum Open {
    Service(String),
    Message,
    Enum(String),
    /// Only one of its fields is set.
    OneOf {
        comment: String,
    },
}

impl Schema {
    /// Adds the items of a file.
    pub(super) fn read(&mut self, text: &str) {
        let mut open: Vec<Open> = Vec::new();
        let mut comment = String::new();
        for line in text.lines().map(str::trim) {
            if let Some(part) = line.strip_prefix("//") {
                comment = format!("{comment} {}", part.trim()).trim_start().to_owned();
                continue;
            }
            let comment = std::mem::take(&mut comment);
            let words: Vec<&str> = line.trim_end_matches("{}").split([' ', '(', ')']).collect();
            match (words.as_slice(), open.last()) {
                (["service", name, ..], _) => {
                    self.services.insert((*name).to_owned(), comment);
                    open.push(Open::Service((*name).to_owned()));
                }
                (["message", name, ..], _) => {
                    let name = (*name).to_owned();
                    self.messages.push(Message { name, comment, fields: Vec::new() });
                    if !line.ends_with('}') {
                        open.push(Open::Message);
                    }
                }
                (["enum", name, ..], _) => open.push(Open::Enum((*name).to_owned())),
                (["oneof", ..], _) => open.push(Open::OneOf { comment }),
                (["}"], _) => drop(open.pop()),
                (["rpc", name, rest @ ..], Some(Open::Service(service))) => {
                    self.methods.insert(format!("{service}.{name}"), method(rest, comment));
                }
                ([value, "=", ..], Some(Open::Enum(name))) => {
                    self.enums.entry(name.clone()).or_default().push((*value).to_owned());
                }
                (_, Some(Open::Message)) => self.add_field(line, comment),
                (_, Some(Open::OneOf { comment })) if comment.is_empty() => {
                    self.add_field(line, "One of these is set.".to_owned());
                }
                (_, Some(Open::OneOf { comment })) => self.add_field(line, comment.clone()),
                _ => {}
            }
        }
    }

    fn add_field(&mut self, line: &str, comment: String) {
        let declaration = line.split_once(" = ").and_then(|(before, _)| before.rsplit_once(' '));
        let (Some((kind, name)), Some(message)) = (declaration, self.messages.last_mut()) else {
            return;
        };
        let element = kind.strip_prefix("repeated ");
        let (is_list, kind) = (element.is_some(), element.unwrap_or(kind));
        let kind = without_package(kind);
        message.fields.push(Field { name: name.to_owned(), is_list, kind, comment });
    }

    /// The type of a field as Markdown. Enums are shown by their values.
    pub(super) fn kind(&self, field: &Field) -> String {
        let kind = &field.kind;
        let shown = match self.enums.get(kind) {
            Some(values) => format!("`{}`", values.join("`, `")),
            None if self.parts().contains(kind.as_str()) => format!("`{kind}`"),
            None if self.message(kind).is_some() => format!("[{kind}](#{})", kind.to_lowercase()),
            None => kind.clone(),
        };
        if field.is_list { format!("repeated {shown}") } else { shown }
    }

    pub(super) fn message(&self, name: &str) -> Option<&Message> {
        self.messages.iter().find(|message| message.name == name)
    }

    /// The messages that requests and answers contain, apart from those that are requests or answers themselves.
    pub(super) fn inner_messages(&self) -> Vec<&Message> {
        let parts = self.parts();
        let mut reached = parts.clone();
        let mut next: Vec<&str> = parts.iter().copied().collect();
        while let Some(message) = next.pop().and_then(|name| self.message(name)) {
            let kinds = message.fields.iter().map(|field| field.kind.as_str());
            next.extend(kinds.filter(|kind| self.message(kind).is_some() && reached.insert(kind)));
        }
        let is_inner = |name: &str| reached.contains(name) && !parts.contains(name);
        self.messages.iter().filter(|message| is_inner(&message.name)).collect()
    }

    /// The messages that are a request or an answer.
    fn parts(&self) -> BTreeSet<&str> {
        let methods = self.methods.values();
        let parts = methods.flat_map(|method| [&method.request, &method.response]);
        parts.map(|part| part.message.as_str()).collect()
    }
}

fn without_package(name: &str) -> String {
    name.rsplit('.').next().unwrap_or(name).to_owned()
}

/// The words after the name of a method, such as `PutRequest`, ``, `returns`, ``, `PutResponse`.
fn method(words: &[&str], comment: String) -> Method {
    let (mut is_stream, mut parts) = (false, Vec::new());
    for word in words {
        match *word {
            "stream" => is_stream = true,
            "" | "returns" => {}
            message => {
                parts.push(Part { message: without_package(message), is_stream });
                is_stream = false;
            }
        }
    }
    let response = parts.pop().expect("a method has an answer");
    Method { comment, request: parts.pop().expect("a method has a request"), response }
}

#[test]
fn services_messages_and_their_comments_are_read() {
    let text = "\
        // The file.\nsyntax = \"proto3\";\n\n// Keys.\nservice KV {\n  // Changes\n  // a key.\n  \
        rpc Watch(stream PutRequest) returns (PutResponse) {}\n}\n\n// ---- KV ----\n\nmessage PutRequest {\n  \
        enum Order {\n    UP = 0;\n    DOWN = 1;\n  }\n  Order order = 1;\n  // Both.\n  repeated a.Pair pairs = 2;\n  \
        oneof either {\n    int64 one = 3;\n  }\n}\nmessage PutResponse {}\nmessage Pair {}\nmessage Unused {}\n";
    let mut schema = Schema::default();
    schema.read(text);
    assert_eq!(schema.services["KV"], "Keys.");
    let Method { comment, request, response } = &schema.methods["KV.Watch"];
    assert_eq!(comment, "Changes a key.");
    assert_eq!(*request, Part { message: "PutRequest".into(), is_stream: true });
    assert_eq!(*response, Part { message: "PutResponse".into(), is_stream: false });
    let request = schema.message("PutRequest").expect("it was read");
    let shown = request.fields.iter().map(|field| {
        format!("{} {} {}", field.name, schema.kind(field), field.comment).trim_end().to_owned()
    });
    let expected = [
        "order `UP`, `DOWN`",
        "pairs repeated [Pair](#pair) Both.",
        "one int64 One of these is set.",
    ];
    assert_eq!(shown.collect::<Vec<_>>(), expected);
    let inner: Vec<&str> =
        schema.inner_messages().iter().map(|message| message.name.as_str()).collect();
    assert_eq!(inner, ["Pair"]);
}
