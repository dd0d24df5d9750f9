//! A command on a pseudo-terminal whose size, keys and settings the test controls.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use e2e::until;
use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};

pub(super) struct PseudoTerminal {
    /// The side of the keyboard and the screen.
    outside: File,
    child: Child,
    shown: Arc<Mutex<Vec<u8>>>,
    /// It ends with the command.
    reader: JoinHandle<()>,
}

impl PseudoTerminal {
    pub(super) fn start(mut command: Command, columns: u16, rows: u16) -> PseudoTerminal {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let outside = File::from(openpt(flags).expect("a terminal"));
        grantpt(&outside).expect("it is ours");
        unlockpt(&outside).expect("it is ours");
        resize(&outside, columns, rows);

        let name = ptsname(&outside, Vec::new()).expect("it has a name");
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let inside = || rustix::fs::open(&name, flags, Mode::empty()).expect("it is unlocked");
        let child = command.stdin(inside()).stdout(inside()).stderr(inside()).spawn();
        drop(command);

        let shown = Arc::new(Mutex::new(Vec::new()));
        let reader = record(outside.try_clone().expect("a descriptor"), Arc::clone(&shown));
        PseudoTerminal { outside, child: child.expect("it starts"), shown, reader }
    }

    /// All that a command shows until its end.
    pub(super) fn run(command: Command) -> String {
        let mut terminal = PseudoTerminal::start(command, 200, 50);
        terminal.wait();
        terminal.shown()
    }

    /// The output so far, with the line breaks of the command.
    pub(super) fn shown(&self) -> String {
        let bytes = self.shown.lock().expect("no thread has panicked");
        String::from_utf8_lossy(&bytes).replace("\r\n", "\n")
    }

    pub(super) fn wait_for(&self, text: &str) {
        until(text, async || self.shown().contains(text).then_some(()));
    }

    /// Returns the exit code, once all output has arrived.
    pub(super) fn wait(&mut self) -> Option<i32> {
        let status = until("the command ends", async || self.child.try_wait().expect("it is ours"));
        until("the output ends", async || self.reader.is_finished().then_some(()));
        status.code()
    }

    pub(super) fn press(&mut self, keys: &str) {
        self.outside.write_all(keys.as_bytes()).expect("the terminal is open");
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it runs");
    }

    pub(super) fn resize(&self, columns: u16, rows: u16) {
        resize(&self.outside, columns, rows);
    }

    /// Whether it collects lines and shows what is typed, as a shell expects.
    pub(super) fn has_usual_settings(&self) -> bool {
        let settings = tcgetattr(&self.outside).expect("it is a terminal");
        settings.local_modes.contains(LocalModes::ICANON | LocalModes::ECHO)
    }
}

impl Drop for PseudoTerminal {
    fn drop(&mut self) {
        // It has ended already, unless the test has failed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn resize(terminal: &File, columns: u16, rows: u16) {
    let size = Winsize { ws_col: columns, ws_row: rows, ws_xpixel: 0, ws_ypixel: 0 };
    tcsetwinsize(terminal, size).expect("it is a terminal");
}

fn record(mut screen: File, shown: Arc<Mutex<Vec<u8>>>) -> JoinHandle<()> {
    std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = screen.read(&mut buffer) {
            shown.lock().expect("no thread has panicked").extend(&buffer[..count]);
        }
    })
}
