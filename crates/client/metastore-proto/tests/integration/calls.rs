//! The table of calls agrees with the protocol files.

use metastore_proto::calls::{Method, Shape, TYPES};

/// A line `rpc` of a protocol file.
#[derive(Debug)]
struct Declared {
    path: String,
    request: String,
    response: String,
}

fn declared_in(file: &str) -> Vec<Declared> {
    let mut package = "";
    let mut service = "";
    let mut methods = Vec::new();

    for line in file.lines().map(str::trim) {
        let parts: Vec<_> = line.split(['(', ')']).map(str::trim).collect();
        match line.split([' ', ';', '(']).collect::<Vec<_>>()[..] {
            ["package", name, ..] => package = name,
            ["service", name, ..] => service = name,
            ["rpc", name, ..] => methods.push(Declared {
                path: format!("/{package}.{service}/{name}"),
                request: parts[1].to_owned(),
                response: parts[3].to_owned(),
            }),
            _ => {}
        }
    }
    methods
}

fn all_declared() -> Vec<Declared> {
    let files =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/proto")).expect("list them");
    let texts =
        files.map(|file| std::fs::read_to_string(file.expect("a file").path()).expect("read it"));
    texts.flat_map(|text| declared_in(&text)).collect()
}

fn check(declared: &Declared) -> Result<(), String> {
    let Declared { path, request, response } = declared;
    let method = Method::of_path(path).ok_or(format!("{path} has no row in src/calls.rs"))?;

    let shape = match [request, response].map(|it| it.starts_with("stream ")) {
        [false, false] => Shape::Unary,
        [false, true] => Shape::ServerStream,
        _ => Shape::Bidirectional,
    };
    let name = |text: &str| text.rsplit([' ', '.', ':']).next().unwrap_or(text).to_lowercase();
    let types = TYPES.iter().find(|(it, ..)| *it == method);
    let has_types =
        types.is_none_or(|it| [it.1, it.2].map(name) == [name(request), name(response)]);

    let agrees = method.shape() == shape && has_types;
    if agrees { Ok(()) } else { Err(format!("the row of {path} differs from {declared:?}")) }
}

#[test]
fn each_method_of_a_protocol_file_has_its_row() {
    let declared = all_declared();

    assert_eq!(declared.iter().try_for_each(check), Ok(()));
    assert_eq!(declared.len(), Method::ALL.len(), "a row has no method");
}

#[test]
fn a_missing_or_wrong_row_is_found() {
    for line in [
        "rpc Append(PutRequest) returns (PutResponse) {}",
        "rpc Put(PutRequest) returns (stream PutResponse) {}",
        "rpc Put(PutRequest) returns (RangeResponse) {}",
    ] {
        let declared = declared_in(&format!("package etcdserverpb;\nservice KV {{\n  {line}\n}}"));
        assert!(check(&declared[0]).is_err(), "{line}");
    }
}

#[test]
fn a_method_is_found_by_each_of_its_paths() {
    for (index, method) in Method::ALL.iter().enumerate() {
        assert_eq!(Method::of_path(method.path()), Some(*method));
        assert_eq!(method.path(), format!("/{}/{}", method.service(), method.name()));
        assert_eq!(*method as usize, index);
    }

    let paths = ["/v3/kv/lease/revoke", "/v3beta/lease/revoke"].map(Method::of_gateway_path);
    assert_eq!(paths, [Some(Method::LeaseRevoke); 2]);
    assert_eq!(Method::of_gateway_path("/v3/kv"), None);
}

#[test]
fn the_gateway_has_no_path_for_a_method_of_our_own() {
    let own = Method::ALL.iter().filter(|it| it.service().starts_with("metastore."));
    let paths: Vec<_> = own.flat_map(|it| it.gateway_paths()).collect();

    assert!(paths.is_empty(), "the gateway knows only the messages of etcd: {paths:?}");
}
