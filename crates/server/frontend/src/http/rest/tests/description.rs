//! `openapi.json` and the server say the same: each response in it is caused by a request, and has the described form.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Reply, TestServer, ask, send};
use crate::http::rest::DESCRIPTION;

type Headers = &'static [(&'static str, &'static str)];

/// Requests in their order: method and path, a condition, the body, and the status of the answer. `LEASE` and `LOCK` are the
/// id and the key of the last answer that has one.
const REQUESTS: &[(&str, Headers, &str, u16)] = &[
    ("PUT /kv/a", &[], "1", 204),
    ("PUT /kv/a", &[("if-none-match", "*")], "2", 412),
    ("GET /kv/a", &[], "", 200),
    ("GET /kv/a", &[("if-none-match", "\"2\"")], "", 304),
    ("GET /kv/b", &[], "", 404),
    ("POST /kv/a?ttl=60", &[], "3", 201),
    ("GET /kv/?prefix&limit=1", &[], "", 200),
    ("GET /kv/a?from&keys", &[], "", 200),
    ("GET /kv/a?history", &[], "", 200),
    ("DELETE /kv/a", &[("if-match", "\"9\"")], "", 412),
    ("DELETE /kv/a", &[], "", 200),
    ("DELETE /kv/a", &[], "", 404),
    ("POST /batch/put?atomic", &[], r#"{"b":"1","c":"2"}"#, 200),
    ("POST /batch/put", &[], r#"{"":"1","c":"3"}"#, 200),
    ("POST /batch/put", &[], "7", 400),
    ("POST /batch/get", &[], r#"["c","x"]"#, 200),
    ("POST /batch/get", &[], "7", 400),
    ("POST /batch/delete", &[], r#"["c","x"]"#, 200),
    ("POST /batch/delete", &[], "7", 400),
    ("POST /leases", &[], "", 400),
    ("POST /leases?ttl=60", &[], "", 201),
    ("GET /leases", &[], "", 200),
    ("GET /leases/LEASE", &[], "", 200),
    ("PUT /leases/LEASE", &[], "", 200),
    ("DELETE /leases/LEASE", &[], "", 204),
    ("GET /leases/LEASE", &[], "", 404),
    ("PUT /leases/LEASE", &[], "", 404),
    ("DELETE /leases/LEASE", &[], "", 404),
    ("POST /locks/l?wait=5", &[], "", 201),
    ("POST /locks/l?wait=0", &[], "", 409),
    ("DELETE /locks/LOCK", &[], "", 204),
    ("DELETE /locks/none", &[], "", 404),
    ("POST /keyspaces/shop", &[], r#"{"quota_bytes":1000000}"#, 201),
    ("POST /keyspaces/shop", &[], "", 409),
    ("POST /keyspaces/Shop", &[], "", 400),
    ("PUT /keyspaces/shop", &[], r#"{"server_names":["shop.test"]}"#, 200),
    ("PUT /keyspaces/shop", &[], r#"{"quota":1}"#, 400),
    ("GET /keyspaces", &[], "", 200),
    ("GET /keyspaces/shop", &[], "", 200),
    ("DELETE /keyspaces/shop", &[], "", 204),
    ("GET /keyspaces/shop", &[], "", 404),
    ("PUT /keyspaces/shop", &[], "", 404),
    ("DELETE /keyspaces/shop", &[], "", 404),
    ("GET /members", &[], "", 200),
    ("GET /status", &[], "", 200),
];

struct Description(Value);

impl Description {
    fn read() -> Description {
        Description(serde_json::from_str(DESCRIPTION).expect("JSON"))
    }

    /// Each path and method, and its description.
    fn operations(&self) -> impl Iterator<Item = (&str, &str, &Value)> {
        let paths = self.0["paths"].as_object().expect("paths");
        paths.iter().flat_map(|(path, methods)| {
            let methods = methods.as_object().expect("methods").iter();
            let methods = methods.filter(|(method, _)| *method != "parameters");
            methods.map(move |(method, operation)| (path.as_str(), method.as_str(), operation))
        })
    }

    /// What a reference stands for.
    fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        match value["$ref"].as_str() {
            Some(name) => self.0.pointer(&name[1..]).unwrap_or_else(|| panic!("no {name}")),
            None => value,
        }
    }

    /// Why a value does not have the form of a schema.
    fn check(&self, schema: &Value, value: &Value) -> Result<(), String> {
        let schema = self.resolve(schema);
        if let Some(forms) = schema["oneOf"].as_array() {
            let fitting = forms.iter().filter(|form| self.check(form, value).is_ok()).count();
            return if fitting == 1 {
                Ok(())
            } else {
                Err(format!("{value} fits {fitting} forms"))
            };
        }
        let is_fitting = match schema["type"].as_str() {
            Some("object") => return self.check_object(schema, value),
            Some("array") => {
                let mut items =
                    value.as_array().ok_or_else(|| format!("{value} is no list"))?.iter();
                return items.try_for_each(|item| self.check(&schema["items"], item));
            }
            Some("string") => value.is_string(),
            Some("integer") => value.is_i64() || value.is_u64(),
            Some("boolean") => value.is_boolean(),
            other => panic!("{other:?} is not a type"),
        };
        if is_fitting { Ok(()) } else { Err(format!("{value} is not {schema}")) }
    }

    fn check_object(&self, schema: &Value, value: &Value) -> Result<(), String> {
        let object = value.as_object().ok_or_else(|| format!("{value} is no object"))?;
        for name in schema["required"].as_array().into_iter().flatten() {
            let name = name.as_str().expect("a name");
            object.get(name).ok_or_else(|| format!("{value} has no {name}"))?;
        }
        object.iter().try_for_each(|(name, value)| match schema["properties"].get(name) {
            Some(schema) => self.check(schema, value),
            None => Err(format!("{name} is not described")),
        })
    }

    /// Whether an answer is described for this operation.
    fn check_reply(&self, operation: &Value, reply: &Reply) -> Result<(), String> {
        let response = &operation["responses"][reply.status.to_string()];
        let content = self.resolve(response)["content"].as_object();
        let Some(content) = content else {
            return if reply.body.is_empty() { Ok(()) } else { Err(reply.body.clone()) };
        };
        let kind = reply.header("content-type");
        let kind = content.get(kind).ok_or_else(|| format!("{kind} is not described"))?;
        if kind["schema"].is_null() { Ok(()) } else { self.check(&kind["schema"], &reply.json()) }
    }
}

/// Whether a path is one of these, such as `/kv/{key}`.
fn is_one_of(path: &str, template: &str) -> bool {
    match template.split_once('{') {
        Some((beginning, _)) => path.starts_with(beginning),
        None => path == template,
    }
}

#[tokio::test]
async fn every_described_answer_is_given_in_its_described_form() {
    let member = TestServer::start().await;
    let description = Description::read();
    assert_eq!(ask(&member, "GET /openapi.json").await.body, DESCRIPTION);
    let mut seen = BTreeSet::new();
    let (mut lease, mut lock) = (String::new(), String::new());
    for (request, headers, body, status) in REQUESTS {
        let request = request.replace("LEASE", &lease).replace("LOCK", &lock);
        let reply = send(&member, &request, headers, body).await;
        assert_eq!(reply.status, *status, "{request}: {}", reply.body);
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let (method, path) = (method.to_lowercase(), path.split('?').next().unwrap_or_default());
        let mut operations = description.operations();
        let found = operations.find(|(template, of, _)| *of == method && is_one_of(path, template));
        let (template, _, operation) = found.unwrap_or_else(|| panic!("no {request}"));
        let checked = description.check_reply(operation, &reply);
        checked.unwrap_or_else(|why| panic!("{request}: {why}"));
        seen.insert(format!("{method} {template} {status}"));
        if *status == 201 && path.starts_with("/lo") {
            reply.json()["key"].as_str().expect("a key").clone_into(&mut lock);
        } else if *status == 201 && path == "/leases" {
            reply.json()["id"].as_str().expect("an id").clone_into(&mut lease);
        }
    }
    let described = description.operations().flat_map(|(path, method, operation)| {
        let responses = operation["responses"].as_object().expect("responses").keys();
        let responses = responses.filter(|status| *status != "default");
        responses.map(move |status| format!("{method} {path} {status}"))
    });
    assert_eq!(seen, described.collect());
}

#[tokio::test]
async fn every_described_parameter_is_known() {
    let member = TestServer::start().await;
    let description = Description::read();
    for (path, method, operation) in description.operations() {
        let path = path.replace("{key}", "a").replace("{id}", "7").replace("{name}", "l");
        let parameters = operation["parameters"].as_array().into_iter().flatten();
        let in_query = parameters.filter(|parameter| parameter["in"] == "query");
        let query: String = in_query
            .map(|parameter| {
                let value = if parameter["schema"]["type"] == "boolean" { "false" } else { "1" };
                format!("{}={value}&", parameter["name"].as_str().expect("a name"))
            })
            .collect();
        let request = format!("{} {path}?{query}", method.to_uppercase());
        let reply = ask(&member, &request).await;
        assert!(!reply.body.contains("unknown parameter"), "{request}: {}", reply.body);
    }
    let reply = ask(&member, "GET /kv/a?prefx").await;
    assert!(reply.body.contains("unknown parameter prefx"), "{}", reply.body);
}
