//! The services and messages of protocol files, with the comments above them. Names have no package, as on the page.

use std::collections::{BTreeMap, BTreeSet};

use prost_types::field_descriptor_proto::Label;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto,
};

// A comment is found by the path of its item: for each level, the number of a list in `descriptor.proto` and an index.
const FILE_MESSAGES: i32 = 4;
const FILE_SERVICES: i32 = 6;
const MESSAGE_FIELDS: i32 = 2;
const MESSAGE_ONEOFS: i32 = 8;
const SERVICE_METHODS: i32 = 2;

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

impl Schema {
    /// Adds the items of a file.
    pub(super) fn read(&mut self, name: &str, text: &str) -> Result<(), protox_parse::ParseError> {
        let file = &protox_parse::parse(name, text)?;
        for (index, service) in (0..).zip(&file.service) {
            self.add_service(service, |path| comment(file, [FILE_SERVICES, index], path));
        }
        for (index, message) in (0..).zip(&file.message_type) {
            self.add_message(message, |path| comment(file, [FILE_MESSAGES, index], path));
            self.add_enums(&message.enum_type);
        }
        self.add_enums(&file.enum_type);
        Ok(())
    }

    fn add_service(
        &mut self,
        service: &ServiceDescriptorProto,
        comment: impl Fn(&[i32]) -> String,
    ) {
        self.services.insert(service.name().to_owned(), comment(&[]));
        for (index, method) in (0..).zip(&service.method) {
            let part = |name, is_stream| Part { message: without_package(name), is_stream };
            let name = format!("{}.{}", service.name(), method.name());
            let request = part(method.input_type(), method.client_streaming());
            let response = part(method.output_type(), method.server_streaming());
            let comment = comment(&[SERVICE_METHODS, index]);
            self.methods.insert(name, Method { comment, request, response });
        }
    }

    fn add_message(&mut self, message: &DescriptorProto, comment: impl Fn(&[i32]) -> String) {
        let field = |(index, field): (i32, &FieldDescriptorProto)| {
            // An optional field is the only one of a oneof that the file does not show.
            let oneof = field.oneof_index.filter(|_| !field.proto3_optional());
            let comment = match oneof.map(|oneof| comment(&[MESSAGE_ONEOFS, oneof])) {
                Some(comment) if comment.is_empty() => "One of these is set.".to_owned(),
                Some(comment) => comment,
                None => comment(&[MESSAGE_FIELDS, index]),
            };
            let map = map_name(message, field);
            let is_list = field.label() == Label::Repeated && map.is_none();
            let kind = map.unwrap_or_else(|| type_name(field));
            Field { name: field.name().to_owned(), is_list, kind, comment }
        };
        let fields = (0..).zip(&message.field).map(field).collect();
        let name = message.name().to_owned();
        self.messages.push(Message { name, comment: comment(&[]), fields });
    }

    fn add_enums(&mut self, enums: &[EnumDescriptorProto]) {
        for each in enums {
            let values = each.value.iter().map(|value| value.name().to_owned());
            self.enums.insert(each.name().to_owned(), values.collect());
        }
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
            // The enum `Role` of a member has the name of a message in another package.
            let kinds = kinds.filter(|kind| !self.enums.contains_key(*kind));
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

/// The comment above an item of the file or above a part of that item, in one line.
fn comment(file: &FileDescriptorProto, item: [i32; 2], part: &[i32]) -> String {
    let path = [&item, part].concat();
    let mut locations = file.source_code_info.iter().flat_map(|info| &info.location);
    let location = locations.find(|location| location.path == path);
    let lines = location.map_or("", |location| location.leading_comments()).lines();
    lines.map(str::trim).collect::<Vec<_>>().join(" ")
}

/// The type of a map. Its descriptor is a list of nested messages with a key and a value.
fn map_name(message: &DescriptorProto, field: &FieldDescriptorProto) -> Option<String> {
    let entry = message.nested_type.iter().find(|nested| nested.name() == field.type_name())?;
    let types: Vec<String> = entry.field.iter().map(type_name).collect();
    entry.options.as_ref()?.map_entry().then(|| format!("map<{}>", types.join(", ")))
}

fn type_name(field: &FieldDescriptorProto) -> String {
    match &field.type_name {
        Some(name) => without_package(name),
        None => field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    }
}

#[test]
fn services_messages_and_their_comments_are_read() {
    let text = "\
        // The file.\nsyntax = \"proto3\";\n\n// Keys.\nservice KV {\n  // Changes\n  // a key.\n  \
        rpc Watch(stream PutRequest) returns (PutResponse) {}\n}\n\n// ---- KV ----\n\nmessage PutRequest {\n  \
        enum Order {\n    UP = 0;\n    DOWN = 1;\n  }\n  Order order = 1;\n  // Both.\n  repeated a.Pair pairs = 2;\n  \
        oneof either {\n    int64 one = 3;\n  }\n  // Or none.\n  optional bool maybe = 4;\n  map<uint64, bytes> all = 5;\n}\n\
        message PutResponse {}\nmessage Pair {}\nmessage Unused {}\n";
    let mut schema = Schema::default();
    schema.read("kv.proto", text).expect("a valid file");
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
        "maybe bool Or none.",
        "all map<uint64, bytes>",
    ];
    assert_eq!(shown.collect::<Vec<_>>(), expected);
    let inner: Vec<&str> =
        schema.inner_messages().iter().map(|message| message.name.as_str()).collect();
    assert_eq!(inner, ["Pair"]);
}
