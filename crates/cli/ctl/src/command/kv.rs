//! `get`, `put`, `del`, `compaction`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use conventions::duration;
use ctl_core::calls::{Call as _, send};
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::{Exit, Failure};
use ctl_core::input::{bytes, exactly, read_all};
use ctl_core::options::{integer, parse_lease_id};
use ctl_core::output::{Format, Text, print_line, quoted, say};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use prost::Message as _;

use crate::key_range::KeyRange;
use crate::revision_times::revision_at;

/// The time to interrupt the deletion of a range without `--range`.
const RANGE_DELETION_DELAY: Duration = Duration::from_secs(2);

/// Prints a key or a range of keys.
#[derive(Args, Debug)]
pub(crate) struct Get {
    /// The key, and the end of the range, which is not part of it.
    #[arg(value_name = "KEY [RANGE_END]", add = crate::complete::keys())]
    keys: Vec<OsString>,
    /// l: the newest state (linearizable); s: what the member has, which may be old (serializable).
    #[arg(long, default_value = "l")]
    consistency: String,
    /// ASCEND or DESCEND.
    #[arg(long, default_value = "", hide_default_value = true)]
    order: String,
    /// CREATE, KEY, MODIFY, VALUE or VERSION.
    #[arg(long, default_value = "", hide_default_value = true)]
    sort_by: String,
    /// The highest number of keys.
    #[arg(long, value_parser = integer, default_value = "0", hide_default_value = true)]
    limit: i64,
    /// All keys with this prefix.
    #[arg(long)]
    prefix: bool,
    /// All keys from this one on.
    #[arg(long)]
    from_key: bool,
    /// The state at this revision.
    #[arg(long, value_parser = integer, default_value = "0", hide_default_value = true)]
    rev: i64,
    /// The state as it was this long ago, such as 5m. Members of MetaStore know it since their last start.
    #[arg(long, value_parser = duration::parse, conflicts_with = "rev")]
    pub(crate) at: Option<Duration>,
    /// Without the values.
    #[arg(long)]
    keys_only: bool,
    /// Only the number of keys, with `-w fields`.
    #[arg(long)]
    count_only: bool,
    /// Only the values, with `-w simple`.
    #[arg(long)]
    print_value_only: bool,
    /// Only keys that were created at this revision or later.
    #[arg(long, value_parser = integer, default_value = "0", hide_default_value = true)]
    min_create_rev: i64,
    /// Only keys that were created at this revision or earlier.
    #[arg(long, value_parser = integer, default_value = "0", hide_default_value = true)]
    max_create_rev: i64,
    /// Only keys that were changed at this revision or later.
    #[arg(long, value_parser = integer, default_value = "0", hide_default_value = true)]
    min_mod_rev: i64,
    /// Only keys that were changed at this revision or earlier.
    #[arg(long, value_parser = integer, default_value = "0", hide_default_value = true)]
    max_mod_rev: i64,
    /// Let the server send the answer in parts.
    #[arg(long)]
    stream: bool,
}

impl Get {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (is_count, is_values, is_stream) =
            (self.count_only, self.print_value_only, self.stream);
        let ago = self.at;
        let mut request = self.request()?;
        let output = context.output()?;
        if let Some(ago) = ago {
            request.revision = revision_at(context, ago).await?;
        }
        let cluster = context.connect().await?;
        let answer = match is_stream {
            true => get_stream(&cluster, request).await?,
            false => cluster.call(request).await?,
        };
        if is_count && output.format != Format::Fields {
            return Err(Failure::arguments("--count-only is only for `--write-out=fields`"));
        }
        if !is_values {
            return output.get(&answer);
        }
        if output.format != Format::Simple {
            return Err(Failure::arguments("print-value-only is only for `--write-out=simple`"));
        }
        output.values(&answer)
    }

    /// Checks the arguments.
    pub(crate) fn request(self) -> Result<pb::RangeRequest, Failure> {
        let mut keys = self.keys.into_iter().map(bytes);
        let key = keys.next().ok_or_else(|| {
            Failure::arguments(
                "get command needs one argument as key and an optional argument as range_end",
            )
        })?;
        if self.keys_only && self.count_only {
            return Err(Failure::arguments(
                "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
            ));
        }
        let range = KeyRange::of_arguments(key, keys.next(), self.prefix, self.from_key)?;
        let is_serializable = is_serializable(&self.consistency)?;
        let (sort_target, sort_order) = sorting(&self.sort_by, &self.order)?;
        bounds("CreateRev", self.min_create_rev, self.max_create_rev)?;
        bounds("ModRev", self.min_mod_rev, self.max_mod_rev)?;
        Ok(pb::RangeRequest {
            key: range.key.into(),
            range_end: range.end.into(),
            limit: self.limit,
            revision: self.rev.max(0),
            sort_order: sort_order.into(),
            sort_target: sort_target.into(),
            serializable: is_serializable,
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.min_mod_rev.max(0),
            max_mod_revision: self.max_mod_rev.max(0),
            min_create_revision: self.min_create_rev.max(0),
            max_create_revision: self.max_create_rev.max(0),
        })
    }
}

fn bounds(name: &str, min: i64, max: i64) -> Result<(), Failure> {
    if max > 0 && min > max {
        let message = format!("getMin{name}(={min}) > getMax{name}(={max})");
        return Err(Failure::new(Exit::BadFeature, message));
    }
    Ok(())
}

fn sorting(target: &str, order: &str) -> Result<(SortTarget, SortOrder), Failure> {
    let unknown = |what: &str| Failure::new(Exit::BadFeature, format!("bad sort {what}"));
    let sort_order = match order.to_uppercase().as_str() {
        "" => SortOrder::None,
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        _ => return Err(unknown(&format!("order {order}"))),
    };
    let sort_target = match target.to_uppercase().as_str() {
        "" | "KEY" => SortTarget::Key,
        "CREATE" => SortTarget::Create,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => return Err(unknown(&format!("target {target}"))),
    };
    // Keys are in this order anyway.
    match (sort_target, sort_order) {
        (SortTarget::Key, SortOrder::Ascend) => Ok((SortTarget::Key, SortOrder::None)),
        sorting => Ok(sorting),
    }
}

pub(crate) fn is_serializable(consistency: &str) -> Result<bool, Failure> {
    match consistency {
        "s" => Ok(true),
        "l" => Ok(false),
        _ => {
            let message = format!("unknown consistency flag {consistency:?}");
            Err(Failure::new(Exit::BadFeature, message))
        }
    }
}

async fn get_stream(
    cluster: &Cluster,
    request: pb::RangeRequest,
) -> Result<pb::RangeResponse, Failure> {
    let mut parts = cluster.open(request.rpc(), request, send!(KvClient.range_stream)).await?;
    let mut answer = pb::RangeResponse::default();
    let failed = |status: tonic::Status| Failure::refusal(ctl_core::failure::of_status(&status));
    while let Some(part) = parts.message().await.map_err(failed)? {
        let part = part.range_response.unwrap_or_default().encode_to_vec();
        answer.merge(part.as_slice()).map_err(|error| Failure::error(error.to_string()))?;
    }
    Ok(answer)
}

/// Writes a key. Without VALUE, the value is read from standard input.
#[derive(Args, Debug)]
pub(crate) struct Put {
    /// The key and its value. A value that begins with `-` needs `--` before it.
    #[arg(value_name = "KEY [VALUE]", add = crate::complete::keys())]
    arguments: Vec<OsString>,
    /// The id of a lease, in hexadecimal digits: the key is deleted when it expires.
    #[arg(long, default_value = "0", hide_default_value = true)]
    lease: String,
    /// Print the previous value.
    #[arg(long)]
    prev_kv: bool,
    /// Keep the value and change only the lease.
    #[arg(long)]
    ignore_value: bool,
    /// Keep the lease.
    #[arg(long)]
    ignore_lease: bool,
}

impl Put {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let request = self.request(read_all)?;
        context.output()?.put(&context.call(request).await?)
    }

    /// Checks the arguments. `read` is called if the value is not one of them.
    pub(crate) fn request(
        self,
        read: impl FnOnce() -> std::io::Result<Vec<u8>>,
    ) -> Result<pb::PutRequest, Failure> {
        let missing = || {
            Failure::arguments("put command needs 1 argument and input from stdin or 2 arguments")
        };
        let mut arguments = self.arguments.into_iter().map(bytes);
        let key = arguments.next().ok_or_else(missing)?;
        let value = match (arguments.next(), self.ignore_value) {
            (Some(_), true) => {
                return Err(Failure::arguments(
                    "put command needs only 1 argument when 'ignore-value' is set",
                ));
            }
            (None, true) => Vec::new(),
            (Some(value), false) => value,
            (None, false) => read().ok().filter(|value| !value.is_empty()).ok_or_else(missing)?,
        };
        let lease = parse_lease_id(&self.lease).map_err(|error| {
            Failure::arguments(format!("bad lease ID ({error}), expecting ID in Hex"))
        })?;
        Ok(pb::PutRequest {
            key: key.into(),
            value: value.into(),
            lease,
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        })
    }
}

/// Deletes a key or a range of keys, and prints how many there were.
#[derive(Args, Debug)]
pub(crate) struct Del {
    /// The key, and the end of the range, which is not part of it.
    #[arg(value_name = "KEY [RANGE_END]", add = crate::complete::keys())]
    keys: Vec<OsString>,
    /// All keys with this prefix.
    #[arg(long)]
    prefix: bool,
    /// All keys from this one on.
    #[arg(long)]
    from_key: bool,
    /// Delete a range at once; otherwise there are two seconds to interrupt it.
    #[arg(long)]
    range: bool,
    /// Print the deleted keys and values.
    #[arg(long)]
    prev_kv: bool,
    /// Delete nothing, and print the keys.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

impl Del {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let is_dry_run = self.dry_run;
        let request = self.request()?;
        let output = context.output()?;
        let cluster = context.connect().await?;
        if is_dry_run || context.asks() && !request.range_end.is_empty() {
            let found = pb::RangeRequest {
                key: request.key.clone(),
                range_end: request.range_end.clone(),
                keys_only: is_dry_run,
                count_only: !is_dry_run,
                ..Default::default()
            };
            let found = cluster.call(found).await?;
            if is_dry_run && context.wants_json() {
                return output.get(&found);
            }
            if is_dry_run {
                let mut text = Text::default();
                found.kvs.iter().for_each(|kv| text.key(&kv.key));
                text.line(format_args!("{} keys would be deleted", found.count));
                return text.print();
            }
            context.confirm(&format!("This deletes {} keys", found.count))?;
        }
        output.delete(&cluster.call(request).await?)
    }

    /// Checks the arguments, and waits if a range may be deleted by mistake.
    pub(crate) fn request(self) -> Result<pb::DeleteRangeRequest, Failure> {
        let mut keys = self.keys.into_iter().map(bytes);
        let (Some(key), end, None) = (keys.next(), keys.next(), keys.next()) else {
            return Err(Failure::arguments(
                "del command needs one argument as key and an optional argument as range_end",
            ));
        };
        let range = KeyRange::of_arguments(key, end, self.prefix, self.from_key)?;
        let is_chosen = self.range || self.prefix || self.from_key || self.dry_run;
        if !range.end.is_empty() && !is_chosen {
            // As etcdctl: a second key is easily taken for another key to delete.
            let (key, end) = (quoted(&range.key), quoted(&range.end));
            say(format_args!(
                "Warning: Keys between {key} and {end} will be deleted. Please interrupt the command within next 2 seconds to \
                 cancel. You can provide `--range` flag to avoid the delay."
            ));
            std::thread::sleep(RANGE_DELETION_DELAY);
        }
        Ok(pb::DeleteRangeRequest {
            key: range.key.into(),
            range_end: range.end.into(),
            prev_kv: self.prev_kv,
        })
    }
}

/// Deletes the history before a revision.
#[derive(Args, Debug)]
pub(crate) struct Compaction {
    revision: Vec<String>,
    /// Wait until the data is deleted.
    #[arg(long)]
    physical: bool,
}

impl Compaction {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let [revision] =
            exactly(self.revision, "compaction command needs 1 argument").map_err(|failure| {
                failure.advise("Name the revision before which the history is deleted.")
            })?;
        let revision = integer(&revision).map_err(Failure::error)?;
        let output = context.output()?;
        context.confirm(&format!("This deletes the history before revision {revision}"))?;
        let answer =
            context.call(pb::CompactionRequest { revision, physical: self.physical }).await?;
        if context.adds_json() {
            return output.message(&answer);
        }
        print_line(format_args!("compacted revision {revision}"))
    }
}
