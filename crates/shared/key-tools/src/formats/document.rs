//! Nested values, shown as JSON or YAML. Numbers keep their digits, and fields their order.

use std::iter::Peekable;

/// Indentation can make a document a hundred times as long.
const TEXT_BYTES_MAX: usize = 512 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node {
    Text(String),
    /// A number, a boolean or null, as written.
    Literal(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    pub fn from_json(bytes: &[u8]) -> Option<Node> {
        // This checks the syntax and limits the depth.
        serde_json::from_slice::<serde_json::Value>(bytes).ok()?;
        parse(&mut tokens(str::from_utf8(bytes).ok()?).peekable())
    }

    pub fn is_nested(&self) -> bool {
        match self {
            Node::List(items) => !items.is_empty(),
            Node::Map(fields) => !fields.is_empty(),
            Node::Text(_) | Node::Literal(_) => false,
        }
    }

    /// Whether it is empty, 0 or false.
    pub fn is_zero(&self) -> bool {
        match self {
            Node::Text(text) => text.is_empty(),
            Node::Literal(literal) => literal == "0" || literal == "false",
            Node::List(_) | Node::Map(_) => !self.is_nested(),
        }
    }

    /// The field of a map.
    pub fn field(&self, wanted: &str) -> Option<&Node> {
        let Node::Map(fields) = self else { return None };
        fields.iter().find(|(name, _)| name == wanted).map(|(_, node)| node)
    }

    /// `None` if it would be too long.
    pub fn json(&self) -> Option<String> {
        let mut text = String::new();
        self.write_json(&mut text, 0).map(|()| text)
    }

    /// `None` if it would be too long.
    pub fn yaml(&self) -> Option<String> {
        let mut text = String::new();
        self.write_yaml(&mut text, 0).map(|()| text)
    }

    /// The items of a list, or the fields of a map with their names.
    fn children(&self) -> Vec<(Option<&str>, &Node)> {
        match self {
            Node::List(items) => items.iter().map(|item| (None, item)).collect(),
            Node::Map(fields) => fields.iter().map(|(name, node)| (Some(&**name), node)).collect(),
            Node::Text(_) | Node::Literal(_) => Vec::new(),
        }
    }

    fn write_json(&self, text: &mut String, depth: usize) -> Option<()> {
        let (open, close) = match self {
            Node::Text(own) => (quoted(own), ""),
            Node::Literal(literal) => (literal.clone(), ""),
            Node::List(_) => ("[".to_owned(), "]"),
            Node::Map(_) => ("{".to_owned(), "}"),
        };
        text.push_str(&open);
        for (index, (name, child)) in self.children().into_iter().enumerate() {
            text.extend((index > 0).then_some(','));
            new_line(text, depth + 1)?;
            text.extend(name.map(|name| quoted(name) + ": "));
            child.write_json(text, depth + 1)?;
        }
        if self.is_nested() {
            new_line(text, depth)?;
        }
        text.push_str(close);
        Some(())
    }

    fn write_yaml(&self, text: &mut String, depth: usize) -> Option<()> {
        match self {
            Node::Text(own) => text.push_str(&yaml_text(own)),
            _ if !self.is_nested() => self.write_json(text, depth)?,
            _ => {}
        }
        for (index, (name, child)) in self.children().into_iter().enumerate() {
            if index > 0 {
                new_line(text, depth)?;
            }
            text.push_str(&name.map_or_else(|| "-".to_owned(), |name| yaml_text(name) + ":"));
            match name.is_some() && child.is_nested() {
                true => new_line(text, depth + 1)?,
                false => text.push(' '),
            }
            child.write_yaml(text, depth + 1)?;
        }
        Some(())
    }
}

fn new_line(text: &mut String, depth: usize) -> Option<()> {
    text.push('\n');
    text.extend(std::iter::repeat_n("  ", depth));
    (text.len() <= TEXT_BYTES_MAX).then_some(())
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Without quotes, if YAML cannot take it for anything but text.
fn yaml_text(text: &str) -> String {
    const WORDS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    let is_plain = text.starts_with(|first: char| first.is_alphabetic() || first == '/')
        && text.chars().all(|it| it.is_alphanumeric() || "/_-.:".contains(it))
        && !text.ends_with(':')
        && !WORDS.contains(&text.to_lowercase().as_str());
    if is_plain { text.to_owned() } else { quoted(text) }
}

/// The strings, literals and brackets of valid JSON.
fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    let is_between = |it: char| it.is_ascii_whitespace() || it == ',' || it == ':';
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches(is_between);
        let length = match rest.as_bytes().first()? {
            b'[' | b']' | b'{' | b'}' => 1,
            b'"' => {
                let mut end = 1;
                while *rest.as_bytes().get(end)? != b'"' {
                    end += if rest.as_bytes()[end] == b'\\' { 2 } else { 1 };
                }
                end + 1
            }
            _ => rest.find(|it| is_between(it) || it == ']' || it == '}').unwrap_or(rest.len()),
        };
        let token;
        (token, rest) = rest.split_at(length);
        Some(token)
    })
}

fn parse<'a>(tokens: &mut Peekable<impl Iterator<Item = &'a str>>) -> Option<Node> {
    match tokens.next()? {
        "[" => {
            let mut items = Vec::new();
            while tokens.next_if_eq(&"]").is_none() {
                items.push(parse(tokens)?);
            }
            Some(Node::List(items))
        }
        "{" => {
            let mut fields = Vec::new();
            while tokens.next_if_eq(&"}").is_none() {
                fields.push((serde_json::from_str(tokens.next()?).ok()?, parse(tokens)?));
            }
            Some(Node::Map(fields))
        }
        text if text.starts_with('"') => serde_json::from_str(text).ok().map(Node::Text),
        literal => Some(Node::Literal(literal.to_owned())),
    }
}

#[test]
fn order_and_digits_are_kept() {
    let json =
        br#"{"z":[1.50,{"a":"no","b":[]}],"big":123456789012345678901234567890,"q":"\"]: \\"}"#;
    let node = Node::from_json(json).expect("valid");
    let yaml = "z:\n  - 1.50\n  - a: \"no\"\n    b: []\nbig: 123456789012345678901234567890\nq: \"\\\"]: \\\\\"";
    assert_eq!(node.yaml().as_deref(), Some(yaml));
    let json = node.json().expect("short");
    assert!(json.starts_with("{\n  \"z\": [\n    1.50,\n"));
    assert_eq!(Node::from_json(json.as_bytes()), Some(node));
    assert_eq!(Node::from_json(b"{\"a\":}"), None);
    assert_eq!(Node::from_json("[".repeat(100_000).as_bytes()), None);
    let deep = format!("{}{}0{}", "[".repeat(100), "0,".repeat(10_000), "]".repeat(100));
    let deep = Node::from_json(deep.as_bytes()).expect("valid");
    assert_eq!([deep.json(), deep.yaml()], [None, None]);
}
