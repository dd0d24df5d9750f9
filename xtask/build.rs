//! Generates the messages of `metastore-proto` twice from one set of descriptors, without `protoc`.
//!
//! 1. Unchanged, with clients, for client libraries and tests.
//! 2. For the server: `KeyValue` fields of responses become `bytes`, which have the same encoding, so that the
//!    server sends the bytes that it has stored. Only messages with such fields are generated again.
//!
//! `cargo xtask proto` copies the result into that crate. This is a build script so that the
//! generators add no features to the libraries of the server.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::{Path, PathBuf};

use heck::ToUpperCamelCase;
use prost::Message;
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};

const PROTO: &str = "../crates/client/metastore-proto/proto";
const FILES: [&str; 6] =
    ["kv.proto", "auth.proto", "rpc.proto", "v3lock.proto", "v3election.proto", "health.proto"];
const KEY_VALUE: &str = ".mvccpb.KeyValue";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={PROTO}");
    let descriptors = protox::compile(FILES, [PROTO])?;
    let out_dir = PathBuf::from(std::env::var("OUT_DIR")?);
    // For programs that use reflection.
    std::fs::write(out_dir.join("descriptors.bin"), descriptors.encode_to_vec())?;

    let mut with_names = tonic_prost_build::Config::new();
    with_names.enable_type_names();
    tonic_prost_build::configure()
        .build_server(false)
        .bytes(".")
        .emit_rerun_if_changed(false)
        .compile_fds_with_config(descriptors.clone(), with_names)?;

    own_services(&out_dir)?;

    let server_dir = out_dir.join("server");
    std::fs::create_dir_all(&server_dir)?;
    let (descriptors, unchanged) = with_key_values_as_bytes(descriptors);
    let mut builder = tonic_prost_build::configure()
        .build_client(false)
        .build_server(false)
        .bytes(".")
        .emit_rerun_if_changed(false)
        .out_dir(server_dir);
    for (proto_path, rust_path) in unchanged {
        builder = builder.extern_path(proto_path, rust_path);
    }
    builder.compile_fds(descriptors)?;
    Ok(())
}

/// The services that etcd does not have. The descriptors for reflection contain only those of etcd.
fn own_services(out_dir: &Path) -> Result<(), Box<dyn Error>> {
    let names = std::fs::read_dir(PROTO)?.map(|file| Ok(file?.file_name()));
    let mut names = names.collect::<std::io::Result<Vec<_>>>()?;
    names.retain(|name| !FILES.iter().any(|of_etcd| name == of_etcd));
    names.sort();

    let descriptors = protox::compile(names, [PROTO])?;
    let own_dir = out_dir.join("own");
    std::fs::create_dir_all(&own_dir)?;
    tonic_prost_build::configure()
        .build_server(false)
        .bytes(".")
        .emit_rerun_if_changed(false)
        .extern_path(".etcdserverpb", "crate::etcdserverpb")
        .out_dir(own_dir)
        .compile_fds(descriptors)?;
    Ok(())
}

/// Changes the `KeyValue` fields of responses to `bytes`. Also returns the protobuf and Rust paths of the
/// unchanged messages and enums.
fn with_key_values_as_bytes(
    mut descriptors: FileDescriptorSet,
) -> (FileDescriptorSet, Vec<(String, String)>) {
    let mut changed = BTreeSet::new();
    for file in &mut descriptors.file {
        let package = file.package().to_owned();
        // The server encodes watch responses itself.
        if package == "mvccpb" {
            continue;
        }
        for message in &mut file.message_type {
            for field in &mut message.field {
                if field.type_name() == KEY_VALUE {
                    field.type_name = None;
                    field.set_type(Type::Bytes);
                    changed.insert(format!(".{package}.{}", message.name.as_deref().unwrap_or("")));
                }
            }
        }
    }
    assert!(changed.len() >= 4, "only {} messages embed a KeyValue", changed.len());
    spread(&descriptors, &mut changed);

    let mut unchanged = Vec::new();
    for file in &descriptors.file {
        let package = file.package();
        let messages = file.message_type.iter().map(DescriptorProto::name);
        let enums = file.enum_type.iter().map(|item| item.name());
        for name in messages.chain(enums) {
            let path = format!(".{package}.{name}");
            if !changed.contains(&path) {
                let module = package.replace('.', "::");
                unchanged.push((path, format!("crate::{module}::{}", name.to_upper_camel_case())));
            }
        }
    }
    (descriptors, unchanged)
}

/// Adds the messages that contain a changed message.
fn spread(descriptors: &FileDescriptorSet, changed: &mut BTreeSet<String>) {
    loop {
        let before = changed.len();
        for file in &descriptors.file {
            for message in &file.message_type {
                if message.field.iter().any(|field| changed.contains(field.type_name())) {
                    changed.insert(format!(".{}.{}", file.package(), message.name()));
                }
            }
        }
        if changed.len() == before {
            return;
        }
    }
}
