//! `member …`: the members of the cluster.

mod apply;
mod ok_to_stop;
mod session;
mod survey;

use clap::Subcommand;
use ctl_core::calls::Call;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::options::parse_member_id;
use ctl_core::output::json::{self, Named};
use ctl_core::output::{Format, Output, Table, Text, header, id, print_line, quoted};
use metastore_proto::etcdserverpb as pb;

use super::kv::is_serializable;
use crate::{complete, member_argument};

#[derive(Debug, Subcommand)]
pub(crate) enum Member {
    /// Adds a member, which must then be started.
    // Scripts for etcdctl may use this abbreviation, which `apply` would make ambiguous.
    #[command(alias = "a")]
    Add {
        #[arg(value_name = "NAME")]
        arguments: Vec<String>,
        /// The URLs for other members, with commas in between.
        #[arg(long, default_value = "", hide_default_value = true)]
        peer_urls: String,
        /// The member gets all data, but does not vote until it is promoted.
        #[arg(long)]
        learner: bool,
        /// The member does not vote, and serves all requests. etcd's clients see a learner.
        #[arg(long, conflicts_with = "learner")]
        standby: bool,
    },
    Apply(apply::Apply),
    OkToStop(ok_to_stop::OkToStop),
    /// Removes a member.
    Remove {
        /// Its name, or its hexadecimal id.
        #[arg(value_name = "MEMBER", add = complete::members())]
        arguments: Vec<String>,
    },
    /// Changes the URLs of a member.
    Update {
        /// Its name, or its hexadecimal id.
        #[arg(value_name = "MEMBER", add = complete::members())]
        arguments: Vec<String>,
        /// The URLs for other members, with commas in between.
        #[arg(long, default_value = "", hide_default_value = true)]
        peer_urls: String,
    },
    /// Makes a standby of a member.
    Demote {
        /// Its name, or its hexadecimal id.
        #[arg(value_name = "MEMBER", add = complete::members())]
        arguments: Vec<String>,
    },
    /// Lets a learner or a standby vote.
    Promote {
        /// Its name, or its hexadecimal id.
        #[arg(value_name = "MEMBER", add = complete::members())]
        arguments: Vec<String>,
    },
    /// Prints id, status, name, peer URLs, client URLs and whether the member is a learner.
    List {
        /// l: the newest state (linearizable); s: what the member has, which may be old (serializable).
        #[arg(long, default_value = "l")]
        consistency: String,
    },
}

impl Member {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            Member::Add { arguments, peer_urls, learner, standby } => {
                add(context, &arguments, &peer_urls, learner, standby).await
            }
            Member::Apply(apply) => apply.run(context).await,
            Member::OkToStop(check) => check.run(context).await,
            Member::Demote { arguments } => {
                let Target { output, cluster, id } =
                    Target::find(context, only(&arguments)?).await?;
                print_change(output, &cluster.demote(id).await?, id, "demoted in")
            }
            Member::Remove { arguments } => {
                let argument = only(&arguments)?;
                let target = Target::find(context, argument).await?;
                let id = target.id;

                let is_id = parse_member_id(argument) == Ok(id);
                let name = if is_id { String::new() } else { format!(" ({argument})") };
                context.confirm(&format!("This removes the member {id:x}{name} for good"))?;
                target.change(pb::MemberRemoveRequest { id }, "removed from").await
            }
            Member::Update { arguments, peer_urls } => {
                let argument = only(&arguments)?;
                let peer_ur_ls = urls(&peer_urls)?;
                let target = Target::find(context, argument).await?;
                target
                    .change(pb::MemberUpdateRequest { id: target.id, peer_ur_ls }, "updated in")
                    .await
            }
            Member::Promote { arguments } => {
                let target = Target::find(context, only(&arguments)?).await?;
                target.change(pb::MemberPromoteRequest { id: target.id }, "promoted in").await
            }
            Member::List { consistency } => {
                let request =
                    pb::MemberListRequest { linearizable: !is_serializable(&consistency)? };
                print_members(context.output()?, &context.call(request).await?)
            }
        }
    }
}

/// The member that a command changes, and the connection that has found it.
struct Target {
    output: Output,
    cluster: Cluster,
    id: u64,
}

impl Target {
    async fn find(context: &Context, argument: &str) -> Result<Target, Failure> {
        let output = context.output()?;
        let cluster = context.connect().await?;

        let etcdctl_error = |error| format!("bad member ID arg ({error}), expecting ID in Hex");
        let id = member_argument::resolve(context, &cluster, argument, etcdctl_error).await?;
        Ok(Target { output, cluster, id })
    }

    async fn change(&self, request: impl Call<Response: Named>, done: &str) -> Result<(), Failure> {
        print_change(self.output, &self.cluster.call(request).await?, self.id, done)
    }
}

/// The only argument, or the error of etcdctl.
fn only(arguments: &[String]) -> Result<&str, Failure> {
    match arguments {
        [member] => Ok(member),
        _ => Err(Failure::arguments("member ID is not provided")),
    }
}

fn urls(list: &str) -> Result<Vec<String>, Failure> {
    if list.is_empty() {
        let failure = Failure::arguments("member peer urls not provided");
        return Err(failure.advise("Add `--peer-urls=http://HOST:2380`."));
    }
    let urls: Vec<String> = list.split(',').map(str::to_owned).collect();
    urls.iter().try_for_each(|url| check_url(url.trim()))?;
    Ok(urls)
}

/// etcd does not check the URLs of an update: an invalid one stops all members.
fn check_url(url: &str) -> Result<(), Failure> {
    let invalid = |why: &str| Err(Failure::error(format!("{why}: {url}")));
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    match scheme {
        "unix" | "unixs" => return Ok(()),
        "http" | "https" => {}
        _ => return invalid("URL scheme must be http, https, unix, or unixs"),
    }
    let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let is_complete = address.rsplit_once(':').is_some_and(|(host, port)| {
        port.parse::<u16>().is_ok() && (!host.contains(':') || host.ends_with(']'))
    });
    match (is_complete, path.is_empty()) {
        (false, _) => invalid("URL address does not have the form \"host:port\""),
        (true, false) => invalid("URL must not contain a path"),
        (true, true) => Ok(()),
    }
}

fn print_change(output: Output, answer: &impl Named, id: u64, done: &str) -> Result<(), Failure> {
    if output.format == Format::Json {
        return print_line(json::message(answer, output.hex));
    }
    let cluster = header(answer).map_or(0, |header| header.cluster_id);
    output.line(answer, format_args!("Member {id:16x} {done} cluster {cluster:16x}"))
}

async fn add(
    context: &Context,
    arguments: &[String],
    peer_urls: &str,
    is_learner: bool,
    is_standby: bool,
) -> Result<(), Failure> {
    let name = match arguments {
        [name] => name,
        [] => return Err(Failure::arguments("member name not provided")),
        all => {
            let urls = all.iter().filter(|word| word.to_lowercase().starts_with("http"));
            let hints = urls.map(|url| format!(", did you mean --peer-urls={url}"));
            let hints: String = hints.collect();
            return Err(Failure::arguments(format!("too many arguments{hints}")));
        }
    };
    let request = pb::MemberAddRequest { peer_ur_ls: urls(peer_urls)?, is_learner };
    let (output, cluster) = (context.output()?, context.connect().await?);
    let answer = if is_standby {
        cluster.add_standby(request).await?
    } else {
        cluster.call(request).await?
    };
    let added = answer.member.clone().unwrap_or_default();
    let done = match (is_standby, added.is_learner) {
        (true, _) => "added as standby to",
        (false, true) => "added as learner to",
        (false, false) => "added to",
    };
    print_change(output, &answer, added.id, done)?;
    if output.format != Format::Simple {
        return Ok(());
    }
    // The environment of the new member.
    let members = answer.members.iter().flat_map(|member| {
        let name = if member.id == added.id { name } else { &member.name };
        member.peer_ur_ls.iter().map(move |url| format!("{name}={url}"))
    });
    let members: Vec<String> = members.collect();
    let mut text = Text::default();
    text.line("");
    text.line(format_args!("ETCD_NAME={}", quoted(name.as_bytes())));
    text.line(format_args!("ETCD_INITIAL_CLUSTER={}", quoted(members.join(",").as_bytes())));
    text.line(format_args!("ETCD_INITIAL_ADVERTISE_PEER_URLS={}", quoted(peer_urls.as_bytes())));
    text.line("ETCD_INITIAL_CLUSTER_STATE=\"existing\"");
    text.print()
}

fn print_members(output: Output, answer: &pb::MemberListResponse) -> Result<(), Failure> {
    let fields = |text: &mut Text| {
        for member in &answer.members {
            text.field("ID", id(member.id, output.hex));
            text.field("Name", quoted(member.name.as_bytes()));
            for (name, urls) in
                [("PeerURL", &member.peer_ur_ls), ("ClientURL", &member.client_ur_ls)]
            {
                urls.iter().for_each(|url| text.field(name, quoted(url.as_bytes())));
            }
            text.field("IsLearner", member.is_learner);
            text.line("");
        }
    };
    match output.format {
        Format::Simple | Format::Table => output.table(&table(&answer.members)),
        Format::Json => print_line(json::message(answer, output.hex)),
        _ => output.answer(answer, |_| (), fields),
    }
}

fn table(members: &[pb::Member]) -> Table {
    let row = |member: &pb::Member| {
        vec![
            format!("{:x}", member.id),
            if member.name.is_empty() { "unstarted" } else { "started" }.to_owned(),
            member.name.clone(),
            member.peer_ur_ls.join(","),
            member.client_ur_ls.join(","),
            member.is_learner.to_string(),
        ]
    };
    Table {
        columns: vec!["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"],
        rows: members.iter().map(row).collect(),
    }
}

#[test]
fn only_complete_urls_are_sent() {
    for url in ["http://a:2380", "https://[::1]:1", "unix://x"] {
        assert!(check_url(url).is_ok(), "{url}");
    }
    for url in ["nonsense", "a:2380", "http://a", "http://::1", "http://a:2380/x", "http://a:x"] {
        assert!(check_url(url).is_err(), "{url}");
    }
}
