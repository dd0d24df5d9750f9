//! `lock` and `elect`: one program at a time does something.

use std::ffi::OsString;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use clap::Args;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::{Exit, Failure};
use ctl_core::input::{bytes, text};
use ctl_core::options::seconds;
use ctl_core::output::Output;
use metastore_client::Error;
use metastore_client::concurrency::{Election, Mutex, Session};
use metastore_proto::etcdserverpb as pb;

use crate::interrupts::Interrupts;

/// Waits for a lock, and holds it while a command runs, or until it is interrupted.
///
/// The command gets the variables `ETCD_LOCK_KEY` and `ETCD_LOCK_REV`. Its exit code is that of `lock`.
#[derive(Args, Debug)]
pub(crate) struct Lock {
    /// The name of the lock, and a command with its arguments.
    #[arg(value_name = "NAME [COMMAND]")]
    arguments: Vec<OsString>,
    /// After this many seconds, or a duration such as 5m, without contact to the cluster, another
    /// one gets the lock.
    #[arg(long, value_parser = parse_ttl, default_value = "10")]
    ttl: i64,
}

fn parse_ttl(text: &str) -> Result<i64, String> {
    seconds(text).map_err(|error| format!("{error}: {}", conventions::duration::EXPECTED))
}

impl Lock {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut arguments = self.arguments.into_iter();
        let name = arguments.next().ok_or_else(|| {
            Failure::arguments("lock takes a lock name argument and an optional command to execute")
        })?;
        let name = text(name)?;
        let output = context.output()?;
        let cluster = context.connect().await?;
        let ttl = Duration::from_secs(u64::try_from(self.ttl).unwrap_or(0));
        let session = Session::with_ttl(&cluster.client, ttl).await?;
        let lock = acquire(&session, Mutex::new(&session, name).lock()).await?;
        let Some(program) = arguments.next() else {
            print_key(&cluster, output, lock.key()).await?;
            hold(&session, "session expired").await?;
            lock.unlock().await?;
            return Ok(session.close().await?);
        };
        let mut child = std::process::Command::new(&program);
        child
            .args(arguments)
            .env("ETCD_LOCK_KEY", lock.key())
            .env("ETCD_LOCK_REV", lock.revision().to_string())
            .stdin(Stdio::null());
        let status = ctl_core::program::run(&mut child).await;
        lock.unlock().await?;
        session.close().await?;
        match status {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => {
                let code = status.code().and_then(|code| u8::try_from(code).ok());
                let exit = Exit::Child(code.unwrap_or(u8::MAX));
                Err(Failure::new(exit, exit_text(status)))
            }
            Err(error) => {
                let message = format!("exec: {:?}: {error}", program.display().to_string());
                Err(Failure::error(message))
            }
        }
    }
}

/// How a command has ended, in the words of etcdctl.
pub(crate) fn exit_text(status: ExitStatus) -> String {
    status.code().map_or_else(|| status.to_string(), |code| format!("exit status {code}"))
}

/// Waits for SIGINT or SIGTERM.
async fn interrupted() -> Result<(), Failure> {
    Interrupts::catch()?.next().await;
    Ok(())
}

/// Waits for a lock or a leadership. An interruption ends the session.
async fn acquire<T>(
    session: &Session,
    wait: impl Future<Output = Result<T, Error>>,
) -> Result<T, Failure> {
    tokio::select! {
        acquired = wait => return Ok(acquired?),
        signal = interrupted() => signal?,
    }
    session.clone().close().await?;
    Err(Failure::error("context canceled"))
}

/// Waits for an interruption. The end of the session is an error with this message.
async fn hold(session: &Session, expired: &str) -> Result<(), Failure> {
    tokio::select! {
        signal = interrupted() => signal,
        () = session.ended() => Err(Failure::error(expired)),
    }
}

async fn print_key(cluster: &Cluster, output: Output, key: &str) -> Result<(), Failure> {
    let request = pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
    output.get(&cluster.call(request).await?)
}

/// Becomes the leader of an election, or prints who leads.
///
/// The program leads from the moment when it prints its key until it is interrupted.
#[derive(Args, Debug)]
pub(crate) struct Elect {
    /// The name of the election, and the value that others see while this program leads.
    #[arg(value_name = "NAME [PROPOSAL]")]
    arguments: Vec<OsString>,
    /// Print each leader.
    #[arg(short, long)]
    listen: bool,
}

impl Elect {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut arguments = self.arguments.into_iter();
        let (Some(name), proposal, None) = (arguments.next(), arguments.next(), arguments.next())
        else {
            let usage = "elect takes one election name argument and an optional proposal argument";
            return Err(Failure::arguments(usage));
        };
        let (name, proposal) = (text(name)?, proposal.map(bytes));
        match (proposal, self.listen) {
            (None, false) => Err(Failure::arguments("no proposal argument but -l not set")),
            (Some(_), true) => Err(Failure::arguments("proposal given but -l is set")),
            (None, true) => observe(context, &name).await,
            (Some(proposal), false) => campaign(context, name, proposal).await,
        }
    }
}

async fn observe(context: &Context, name: &str) -> Result<(), Failure> {
    let output = context.output()?;
    let cluster = context.connect().await?;
    let mut observer = Election::observe(&cluster.client, name);
    loop {
        let leader = tokio::select! {
            leader = observer.next() => leader?,
            signal = interrupted() => return signal,
        };
        // The whole answer, for the other formats.
        let (key, revision) = (leader.key, leader.mod_revision);
        output
            .get(&cluster.call(pb::RangeRequest { key, revision, ..Default::default() }).await?)?;
    }
}

async fn campaign(context: &Context, name: String, proposal: Vec<u8>) -> Result<(), Failure> {
    let output = context.output()?;
    let cluster = context.connect().await?;
    let session = Session::start(&cluster.client).await?;
    let leadership = acquire(&session, Election::new(&session, name).campaign(proposal)).await?;
    print_key(&cluster, output, leadership.key()).await?;
    hold(&session, "elect: session expired").await?;
    leadership.resign().await?;
    Ok(session.close().await?)
}
