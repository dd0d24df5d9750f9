//! Nested values, shown as JSON or YAML. Numbers keep their digits, and fields their order.

use std::iter::Peekable;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Node {
    Text(String),
    /// A number, a boolean or null, as written.
    Literal(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    pub(crate) fn from_json(bytes: &[u8]) -> Option<Node> {
        // This checks the syntax and limits the depth.
        serde_json::from_slice::<serde_json::Value>(bytes).ok()?;
        parse(&mut tokens(str::from_utf8(bytes).ok()?).peekable())
    }

    pub(crate) fn is_nested(&self) -> bool {
        match self {
            Node::List(items) => !items.is_empty(),
            Node::Map(fields) => !fields.is_empty(),
            Node::Text(_) | Node::Literal(_) => false,
        }
    }

    pub(crate) fn json(&self) -> String {
        let block = |[open, close]: [char; 2], lines: Vec<String>| match lines.is_empty() {
            true => format!("{open}{close}"),
            false => format!("{open}\n  {}\n{close}", indent(&lines.join(",\n"))),
        };
        match self {
            Node::Text(text) => quoted(text),
            Node::Literal(literal) => literal.clone(),
            Node::List(items) => block(['[', ']'], items.iter().map(Node::json).collect()),
            Node::Map(fields) => {
                let field =
                    |(name, node): &(String, Node)| format!("{}: {}", quoted(name), node.json());
                block(['{', '}'], fields.iter().map(field).collect())
            }
        }
    }

    pub(crate) fn yaml(&self) -> String {
        let field = |(name, node): &(String, Node)| {
            let space = if node.is_nested() { "\n  " } else { " " };
            format!("{}:{space}{}", yaml_text(name), indent(&node.yaml()))
        };
        let lines: Vec<String> = match self {
            Node::Text(text) => return yaml_text(text),
            Node::List(items) if self.is_nested() => {
                items.iter().map(|item| format!("- {}", indent(&item.yaml()))).collect()
            }
            Node::Map(fields) if self.is_nested() => fields.iter().map(field).collect(),
            _ => return self.json(),
        };
        lines.join("\n")
    }
}

fn indent(lines: &str) -> String {
    lines.replace('\n', "\n  ")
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
    assert_eq!(node.yaml(), yaml);
    assert!(node.json().starts_with("{\n  \"z\": [\n    1.50,\n"));
    assert_eq!(Node::from_json(node.json().as_bytes()), Some(node));
    assert_eq!(Node::from_json(b"{\"a\":}"), None);
    assert_eq!(Node::from_json("[".repeat(100_000).as_bytes()), None);
}
