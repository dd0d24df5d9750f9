//! `txn`: several requests in one transaction, read from standard input.
//!
//! ```text
//! value("greeting") = "hello"      comparisons
//!
//! put greeting bye                 requests if all of them hold
//!
//! get greeting                     requests otherwise
//!
//! ```

use std::io::BufRead;

use clap::{Args, Parser};
use ctl_core::cluster::Context;
use ctl_core::failure::{Exit, Failure};
use ctl_core::input::{unquote, words};
use ctl_core::options::parse_lease_id;
use ctl_core::output::{print_line, say};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request;

use super::kv::{Del, Get, Put};

/// Runs several requests in one transaction.
///
/// The transaction is read from standard input. It has three parts, each of which ends with an empty line: comparisons such as
/// `value("key") = "x"`, requests if all of them hold, and requests otherwise. Comparisons are possible with `value`, `version`,
/// `create`, `mod` and `lease`; requests are `get`, `put` and `del` with their flags.
#[derive(Args, Debug)]
pub(crate) struct Txn {
    #[arg(hide = true)]
    arguments: Vec<String>,
    /// Ask for each part.
    #[arg(short, long)]
    interactive: bool,
}

/// A line with a request.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, infer_subcommands = true, args_override_self = true)]
enum Line {
    Get(Get),
    Put(Put),
    Del(Del),
}

impl Txn {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        if !self.arguments.is_empty() {
            return Err(Failure::arguments("txn command does not accept argument"));
        }
        let output = context.output()?;
        let request = self.read(context.adds_json(), &mut std::io::stdin().lock())?;
        output.txn(&context.call(request).await?)
    }

    fn read(&self, is_json: bool, input: &mut impl BufRead) -> Result<pb::TxnRequest, Failure> {
        self.prompt(is_json, "compares:")?;
        let compare = part(input, comparison)?;
        self.prompt(is_json, "success requests (get, put, del):")?;
        let success = part(input, request)?;
        self.prompt(is_json, "failure requests (get, put, del):")?;
        let failure = part(input, request)?;
        Ok(pb::TxnRequest { compare, success, failure })
    }

    fn prompt(&self, is_json: bool, line: &str) -> Result<(), Failure> {
        match (self.interactive, is_json) {
            (true, true) => say(line),
            (true, false) => print_line(line)?,
            (false, _) => {}
        }
        Ok(())
    }
}

/// Reads lines up to an empty one.
fn part<T>(
    input: &mut impl BufRead,
    parse: impl Fn(&str) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    let mut items = Vec::new();
    loop {
        let mut line = String::new();
        let read =
            input.read_line(&mut line).map_err(|error| Failure::io("read the input", &error))?;
        if read == 0 || !line.ends_with('\n') {
            let failure = Failure::new(Exit::InvalidInput, "EOF");
            return Err(failure.advise(
                "A transaction has three parts, each of which ends with an empty line: comparisons, requests, other requests.",
            ));
        }
        match line.trim() {
            "" => return Ok(items),
            line => items.push(parse(line)?),
        }
    }
}

fn request(line: &str) -> Result<pb::RequestOp, Failure> {
    let invalid = |what| Failure::new(Exit::InvalidInput, format!("invalid txn {what}: {line}"));
    let words = words(line)?;
    if words.len() < 2 {
        return Err(invalid("compare request"));
    }
    let parsed = Line::try_parse_from(words).map_err(|_| {
        invalid("request")
            .advise("Requests are `get`, `put` and `del`, with their arguments and flags.")
    })?;
    let request = match parsed {
        Line::Get(get) if get.at.is_some() => {
            return Err(Failure::arguments("a transaction has no --at"));
        }
        Line::Get(get) => Request::RequestRange(get.request()?),
        // Standard input contains the transaction.
        Line::Put(put) => Request::RequestPut(put.request(|| Ok(Vec::new()))?),
        Line::Del(del) if del.dry_run => {
            return Err(Failure::arguments("a transaction has no --dry-run"));
        }
        Line::Del(del) => Request::RequestDeleteRange(del.request()?),
    };
    Ok(pb::RequestOp { request: Some(request) })
}

/// Parses `target("key") operator "value"`.
fn comparison(line: &str) -> Result<pb::Compare, Failure> {
    let malformed = || {
        let failure = Failure::new(Exit::InvalidInput, format!("malformed comparison: {line}"));
        failure.advise("A comparison is written like this: value(\"key\") = \"x\"")
    };
    let (target, rest) = line.split_once('(').ok_or_else(malformed)?;
    let (key, rest) = unquote(rest.trim_start()).ok_or_else(malformed)?;
    let rest = rest.trim_start().strip_prefix(')').ok_or_else(malformed)?.trim_start();
    let end = rest.find(|c: char| c.is_whitespace() || c == '"').ok_or_else(malformed)?;
    let (operator, rest) = rest.split_at(end);
    let (value, _) = unquote(rest.trim_start()).ok_or_else(malformed)?;
    let result = match operator {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        _ => return Err(malformed()),
    };
    let text = String::from_utf8_lossy(&value);
    let number = || {
        let invalid = format!("invalid txn compare request: {line}");
        text.parse().map_err(|_| Failure::new(Exit::InvalidInput, invalid))
    };
    let (target, union) = match target {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number()?)),
        "c" | "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number()?)),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number()?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.into())),
        "lease" => {
            let lease = parse_lease_id(&text).map_err(|_| malformed())?;
            (CompareTarget::Lease, TargetUnion::Lease(lease))
        }
        _ => return Err(malformed().map_message(|why| format!("{why} (unknown target {target})"))),
    };
    Ok(pb::Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(union),
        ..Default::default()
    })
}

#[test]
fn a_transaction_has_three_parts() {
    let read = |text: &str| {
        let txn = Txn { arguments: Vec::new(), interactive: false };
        txn.read(false, &mut text.as_bytes())
    };
    let request =
        read("mod(\"a b\") > \"1\"\nlease(\"x\")=\"7b\"\n\nput a 'b c'\n\n\n").expect("valid");
    assert_eq!(request.compare[0].target_union, Some(TargetUnion::ModRevision(1)));
    assert_eq!(request.compare[1].target_union, Some(TargetUnion::Lease(0x7b)));
    let Some(Request::RequestPut(put)) = &request.success[0].request else { panic!("not a put") };
    assert_eq!((put.value.as_ref(), request.failure.len()), (&b"b c"[..], 0));
    for text in ["", "nonsense\n", "mod(\"a\") = \"x\"\n", "\nput a\n", "\nget a --x\n", "\n\n"] {
        assert!(read(text).is_err(), "{text:?}");
    }
}
