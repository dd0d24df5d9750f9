//! The expected values are those that etcd 3.7.5 reads from the same texts.

use super::{Node, read};

/// The value of the key `a`.
fn value(text: impl AsRef<[u8]>) -> Node {
    let shown = String::from_utf8_lossy(text.as_ref());
    match read(text.as_ref()).unwrap_or_else(|error| panic!("{shown:?}: {error}")).root {
        Node::Map(mut entries) => entries.remove("a").unwrap_or(Node::Null),
        other => panic!("{shown:?}: {other:?}"),
    }
}

#[test]
fn numbers_and_booleans_are_those_of_yaml_1_1() {
    for (text, number) in [
        ("010", "8"),
        ("0o10", "8"),
        ("08", "8"),
        ("0X10", "16"),
        ("0b11", "3"),
        ("1__0_", "10"),
        ("+5", "5"),
        ("-0.0", "0"),
        (".5e1", "5"),
        ("1e18", "1000000000000000000"),
        ("!!int '7'", "7"),
    ] {
        let node = value(format!("a: {text}"));
        assert_eq!((node.whole_number().as_deref(), node.text()), (Some(number), None), "{text}");
    }
    for (text, on) in [("y", true), ("Yes", true), ("ON", true), ("n", false), ("off", false)] {
        let node = value(format!("a: {text}"));
        assert_eq!((node.bool(), node.text()), (Some(on), None), "{text}");
    }
    for text in ["2024-01-01", "12:30", "1.2.3", "0x", "tRue", "nULL", "-inf", "1e999", "_1"] {
        assert_eq!(value(format!("a: {text}")).text(), Some(text));
    }
    for text in ["'3'", "!!str 3", "!local 3", "!!binary Mw=="] {
        assert_eq!(value(format!("a: {text}")).text(), Some("3"), "{text}");
    }
}

#[test]
fn a_merge_replaces_the_keys_above_it() {
    for (rest, expected) in [
        ("a: own\n<<: *x", "one"),
        ("<<: *x\na: own", "own"),
        ("<<: [*x, *z]", "one"),
        ("<<: *x\n<<: *z", "two"),
        ("a: own\n'<<': *x", "own"),
    ] {
        let node = value(format!("x: &x {{a: one}}\nz: &z {{a: two}}\n{rest}"));
        assert_eq!(node.text(), Some(expected), "{rest}");
    }
}

#[test]
fn only_the_first_document_counts_and_the_rest_is_found() {
    for (text, rest_line) in [
        ("---\na: b\n...\n", None),
        ("a: b\n---\n# a comment\n", None),
        ("a: b\n---\na: c\n", Some(3)),
        ("a: b\n---\n[ c", Some(3)),
        ("  a: b\nc: d\n", Some(2)),
        ("{\"a\": \"b\"}\n{\"a\": \"c\"}", Some(2)),
    ] {
        assert_eq!(value(text).text(), Some("b"), "{text}");
        assert_eq!(read(text.as_bytes()).expect(text).rest_line, rest_line, "{text}");
    }
}

#[test]
fn encodings_comments_and_quotes_are_read_as_editors_leave_them() {
    let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        "\u{feff}a: b c\r\n".encode_utf16().flat_map(unit).collect()
    };
    assert_eq!(value(utf16(u16::to_le_bytes)).text(), Some("b c"));
    assert_eq!(value(utf16(u16::to_be_bytes)).text(), Some("b c"));
    let comments = format!("x:\n{}  - y\na: b c", "  # - z\n".repeat(200));
    for text in ["\u{feff}a: b c \r\n", "é: [x]#1\r\na: 'b c'#2", "a: \"b\nc\"", &comments] {
        assert_eq!(value(text).text(), Some("b c"), "{text}");
    }
}

#[test]
fn both_lines_of_a_repeated_key_are_found() {
    for (text, expected) in [
        ("name: a\nname-x: 1\nname: b\n", Some("on lines 1 and 3")),
        ("a:\n  name: a\nb:\n  name: b\n  x: 1\n  name: c\n", Some("on lines 4 and 6")),
        ("{\n  \"name\": \"a\",\n  \"name\" : \"b\"\n}", Some("on lines 2 and 3")),
        ("{name: a, name: b}", Some("on line 1")),
        ("a:\n  name: a\nb:\n  name: b\n", None),
    ] {
        let found = read(text.as_bytes()).expect(text).repeated.map(|key| key.to_string());
        let expected = expected.map(|lines| {
            format!(
                "key name stands twice in the configuration file, {lines}, and only the last one counts"
            )
        });
        assert_eq!(found, expected, "{text}");
    }
}

#[test]
fn an_error_is_one_line_with_its_place() {
    let doubling = (1..40).map(|n| format!("k{n}: &k{n} [*k{0}, *k{0}]\n", n - 1));
    let doubling = format!("k0: &k0 a\n{}", doubling.collect::<String>());
    let comments = format!("a:\n{}  - b\nc: 'd'e", "  # f\n".repeat(2000));
    for (bytes, expected) in [
        (&b"a: b\n# caf\xe9\n"[..], "line 2 is not plain text"),
        (b"a: \"b\nc: d\n", "line 1, column 4: unclosed quote"),
        (b"a: \"b\nc: d\ne: \"f\"\n", "line 3, column 5: invalid trailing content"),
        (comments.as_bytes(), "line 2003, column 7: invalid trailing content"),
        (b"a: 'b\nc'\nd: 'e'f\n", "line 3, column 7: invalid trailing content"),
        (b"a: b\nc: 'd'e\n", "line 2, column 7: invalid trailing content"),
        (b"a: 'b'#c\nd: 'e\n", "line 2, column 4: unclosed quote"),
        (b"a: b\nc: {{ d }}\n", "line 2: a key must be a name"),
        (b"<<: a", "line 1: << takes"),
        (b"a: &a [*a]", "line 1: the alias"),
        (doubling.as_bytes(), "line 13: the alias"),
    ] {
        let error = read(bytes).expect_err(expected).to_string();
        assert!(error.starts_with(expected) && !error.contains('\n'), "{error}");
    }
}
