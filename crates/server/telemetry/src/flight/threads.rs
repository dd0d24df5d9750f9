//! What each thread does at this moment, as far as the kernel tells it without a debugger.
//!
//! ```text
//!   thread name             state         busy  waits in
//!     4711 core             S          12.31 s  futex_do_wait
//!     4712 log-writer       D           2.07 s  jbd2_log_wait_commit
//! ```

use std::fmt::Write as _;
use std::path::Path;

/// A table with all threads, in the order of their numbers.
pub(crate) fn text() -> String {
    let mut text = format!(
        "\nthreads: S sleeps, R runs, D waits for a disk\n{:>8} {:16} {:5} {:>12}  waits in\n",
        "thread", "name", "state", "busy"
    );
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let mut threads: Vec<_> = threads.map(|thread| thread.path()).collect();
    threads.sort();
    for line in threads.iter().filter_map(|thread| line(thread)) {
        text += &line;
    }
    text
}

/// `None` if the thread has ended meanwhile.
fn line(thread: &Path) -> Option<String> {
    let read = |name| std::fs::read_to_string(thread.join(name)).ok();
    let number = thread.file_name()?.to_str()?;
    // The name in parentheses may contain spaces.
    let stat = read("stat")?;
    let (name, stat) = stat.split_once('(')?.1.rsplit_once(") ")?;
    let stat: Vec<&str> = stat.split(' ').collect();
    let ticks = |index: usize| stat.get(index)?.parse::<u64>().ok();
    // In its own code, and in the kernel.
    let busy = (ticks(11)? + ticks(12)?) as f64 / rustix::param::clock_ticks_per_second() as f64;
    // Only a thread that waits has one, and some systems hide it.
    let channel = read("wchan").filter(|channel| channel != "0").unwrap_or_default();
    let mut line = String::new();
    writeln!(line, "{number:>8} {name:16} {:5} {busy:>10.2} s  {channel}", stat.first()?).ok()?;
    Some(line)
}

#[test]
fn a_thread_is_shown_with_its_state() {
    let (end, ended) = std::sync::mpsc::channel::<()>();
    let (named, has_name) = std::sync::mpsc::channel();
    let thread = std::thread::Builder::new().name("waits (here)".to_owned());
    // A thread gives itself its name when it begins.
    let wait = move || named.send(()).map(|()| ended.recv());
    let thread = thread.spawn(wait).expect("a thread");
    has_name.recv().expect("it runs");
    let text = text();
    let line = text.lines().find(|line| line.contains(" waits (here) ")).expect(&text);
    let state = line.split_once(") ").and_then(|(_, rest)| rest.split_whitespace().next());
    assert!(state.is_some_and(|state| ["R", "S", "D"].contains(&state)), "{line}");
    drop(end);
    let ended = thread.join().expect("it does not panic").expect("the test waits");
    ended.expect_err("nothing was sent");
}
