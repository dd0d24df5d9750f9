//! Ends `top` when somebody presses `q`.
//!
//! For that, the terminal must pass on each key without a line break. The shell gets its settings
//! back after an error, a panic or a signal, and while Ctrl-Z has suspended the program.

use std::future::pending;
use std::io::{self, IsTerminal as _};

use ctl_core::failure::{Exit, Failure};
use rustix::process::{Signal, getpgrp, getpid, kill_process};
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp, tcsetattr,
};
use tokio::io::{AsyncReadExt as _, Stdin};
use tokio::signal::unix::SignalKind;

use crate::interrupts::{Interrupts, catch};

/// A shell adds this to the number of a signal that has ended a program.
const SIGNAL_EXIT_BASE: i32 = 128;

/// Runs `work` until it ends, or until a person at the terminal ends it.
pub(super) async fn until_quit(
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    if !io::stdin().is_terminal() || !io::stdout().is_terminal() {
        return work.await;
    }

    tokio::select! {
        // The terminal is set up before the first table appears.
        biased;
        result = wait_for_quit() => result,
        result = work => result,
    }
}

async fn wait_for_quit() -> Result<(), Failure> {
    let mut interrupts = Interrupts::catch()?;
    let mut hangup = catch(SignalKind::hangup())?;
    let mut quit = catch(SignalKind::quit())?;
    let mut suspend = catch(SignalKind::from_raw(Signal::TSTP.as_raw()))?;
    let mut resume = catch(SignalKind::from_raw(Signal::CONT.as_raw()))?;

    let mut input = tokio::io::stdin();
    let mut mode = KeyMode::enter();
    let signal = loop {
        tokio::select! {
            () = read_until_q(&mut input), if mode.is_some() => return Ok(()),
            signal = interrupts.next() => break signal,
            _ = hangup.recv() => break SignalKind::hangup(),
            _ = quit.recv() => break SignalKind::quit(),
            _ = suspend.recv() => {
                mode = None;
                // A process may always signal itself.
                let _ = kill_process(getpid(), Signal::STOP);
            }
            _ = resume.recv() => {
                // After SIGSTOP, the shell has changed the settings.
                drop(mode.take());
                mode = KeyMode::enter();
            }
        }
    };

    let code = u8::try_from(SIGNAL_EXIT_BASE + signal.as_raw_value()).expect("it is below 32");
    Err(Failure::reported().with_exit(Exit::Child(code)))
}

/// It is cancel safe. After the end of the input, it waits forever.
async fn read_until_q(input: &mut Stdin) {
    while let Ok(key) = input.read_u8().await {
        if key.eq_ignore_ascii_case(&b'q') {
            return;
        }
    }
    pending().await
}

/// Until it is dropped, the terminal passes on each key at once, and does not show it.
struct KeyMode {
    original: Termios,
}

impl KeyMode {
    /// `None` in the background, where the terminal belongs to another program.
    fn enter() -> Option<KeyMode> {
        if is_in_background() {
            return None;
        }

        let original = tcgetattr(io::stdin()).ok()?;
        let mut settings = original.clone();
        settings.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        settings.special_codes[SpecialCodeIndex::VMIN] = 1;
        settings.special_codes[SpecialCodeIndex::VTIME] = 0;

        tcsetattr(io::stdin(), OptionalActions::Now, &settings).ok()?;
        Some(KeyMode { original })
    }
}

impl Drop for KeyMode {
    fn drop(&mut self) {
        if !is_in_background() {
            // A terminal that is closed needs no settings.
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.original);
        }
    }
}

fn is_in_background() -> bool {
    tcgetpgrp(io::stdin()).is_ok_and(|foreground| foreground != getpgrp())
}
