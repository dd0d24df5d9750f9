//! A member stops with a report when a part that it needs panics.
//!
//! The program has no way to cause a panic. So each test starts its own binary again, which plants a defect and then runs the member
//! as `main` does.

use std::process::Command;
use std::time::{Duration, Instant};

use config::{CompactionBatches, Config, Program};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::client::supersede_versions;
use testkit::{Member, PATIENCE, Running, Setup, block_on};

/// Has the flags of the member in the process that runs it.
const FLAGS: &str = "FLAGS_OF_DEFECTIVE_MEMBER";

struct Defective {
    running: Running,
    /// It has the ports and the directory, and is not started itself.
    member: Member,
}

impl Defective {
    /// Runs the test of this name in a child process. There, this function runs the member, and does not return.
    fn start(test: &str, plant: impl FnOnce(&mut Config)) -> Defective {
        if let Ok(flags) = std::env::var(FLAGS) {
            let mut loaded =
                Config::from_flags(&flags.split(' ').collect::<Vec<_>>()).expect("good flags");
            // The record of a stall would delay that of the panic.
            loaded.config.stall = None;
            plant(&mut loaded.config);
            let code = metastore::process::run_process(Program::Metastore, &loaded);
            panic!("the member has no log: {code:?}");
        }
        let member = Setup::new().build();
        let command = member.command();
        let flags: Vec<_> = command.get_args().map(|flag| flag.to_string_lossy()).collect();
        let mut child = Command::new(std::env::current_exe().expect("this binary"));
        child.args(["--exact", test]).env(FLAGS, flags.join(" ")).current_dir(member.folder());
        let served = Running::serve(&mut child, PATIENCE);
        let (running, _) = served.unwrap_or_else(|error| panic!("{error}"));
        Defective { running, member }
    }

    /// Waits until the member has ended by itself, and checks its log and its flight record.
    fn assert_report(mut self, panic: &str, reason: &str) {
        let deadline = Instant::now() + PATIENCE;
        let log: Vec<String> = std::iter::from_fn(|| self.running.next_line(deadline)).collect();
        assert_eq!(self.running.wait().and_then(|status| status.code()), Some(1), "{log:#?}");
        assert!(log.iter().any(|line| line.contains(&format!("panic: {panic}"))), "{log:#?}");
        assert!(log.last().is_some_and(|line| line.contains(reason)), "{log:#?}");
        let records = std::fs::read_dir(self.member.data_dir().join(testkit::files::FLIGHT))
            .expect("a folder");
        let mut names = records.map(|record| record.expect("a file").file_name());
        assert!(names.any(|name| name.to_string_lossy().contains("-panic.")), "{log:#?}");
    }
}

#[test]
fn a_panic_of_the_applier_stops_the_member() {
    let member = Defective::start("panics::a_panic_of_the_applier_stops_the_member", |config| {
        // No flag can set it, and no clock can add it.
        config.compaction_batches = Some(CompactionBatches { versions: 1, pause: Duration::MAX });
    });
    block_on(async {
        let channel = member.member.channel().await;
        let compaction = supersede_versions(channel.clone()).await;
        KvClient::new(channel).compact(compaction).await.expect_err("it is never complete");
    });
    member.assert_report("overflow when adding duration", "the applier panicked");
}

#[test]
fn a_panic_of_a_vital_task_stops_the_member() {
    let mut member = Defective::start("panics::a_panic_of_a_vital_task_stops_the_member", |_| {
        let task = || {
            std::io::stdin().read_line(&mut String::new()).expect("a line");
            panic!("a defect, made on purpose");
        };
        std::thread::spawn(move || telemetry::supervised::vital_thread("test", task));
    });
    member.running.send_line("now");
    member.assert_report("a defect, made on purpose", "a part that the member needs has panicked");
}
