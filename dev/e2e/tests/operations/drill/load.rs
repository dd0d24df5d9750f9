//! A light load, and the record of its acknowledged writes.
//!
//! Each machine has a client, whether it is a sound member or not. That client reads the last write of any client, and writes a new key.
//! No key is written twice, so a later write never hides a loss.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;

use super::client::{Client, DEFAULT, KEYS};
use super::verdicts::{self, Verdict, Write};

/// The pause between two writes of a client. Several drills must fit on a small machine.
const PAUSE: Duration = Duration::from_millis(250);

pub(super) struct Load {
    ledger: Arc<Mutex<Ledger>>,
    clients: Vec<Client>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Ledger {
    is_running: bool,
    keyspaces: Vec<String>,
    key_count: u64,
    /// In the order of their responses.
    writes: Vec<Write>,
    stale_read: Option<String>,
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().expect("nobody panics with it")
}

impl Load {
    pub(super) fn paused(clients: impl Iterator<Item = Client>) -> Load {
        let ledger = Ledger { keyspaces: vec![DEFAULT.to_owned()], ..Ledger::default() };
        Load { ledger: Arc::new(ledger.into()), clients: clients.collect(), threads: Vec::new() }
    }

    pub(super) fn resume(&mut self) {
        if !std::mem::replace(&mut lock(&self.ledger).is_running, true) {
            for client in self.clients.clone() {
                let ledger = Arc::clone(&self.ledger);
                self.threads.push(std::thread::spawn(move || run_client(&ledger, &client)));
            }
        }
    }

    /// Returns when no client waits for a response.
    pub(super) fn pause(&mut self) {
        lock(&self.ledger).is_running = false;
        for thread in self.threads.drain(..) {
            thread.thread().unpark();
            thread.join().expect("a client does not panic");
        }
    }

    /// One more write, also during a pause.
    pub(super) fn write(&self, client: &Client, keyspace: &str) -> Result<(), String> {
        write(&self.ledger, client, keyspace)
    }

    pub(super) fn writes(&self) -> Vec<Write> {
        lock(&self.ledger).writes.clone()
    }

    /// Accepts that some of the writes after the first `safe_count` may be lost. The load must be paused.
    pub(super) fn accept_loss(&self, safe_count: usize, may_be_lost: impl Fn(&Write) -> bool) {
        let mut ledger = lock(&self.ledger);
        let later = ledger.writes.split_off(safe_count);
        ledger.writes.extend(later.into_iter().filter(|write| !may_be_lost(write)));
    }

    pub(super) fn keyspaces(&self) -> Vec<String> {
        lock(&self.ledger).keyspaces.clone()
    }

    pub(super) fn set_keyspaces(&self, keyspaces: Vec<String>) {
        lock(&self.ledger).keyspaces = keyspaces;
    }

    /// Whether each read so far has seen the write before it.
    pub(super) fn verdict(&self) -> Verdict {
        lock(&self.ledger).stale_read.clone().map_or(Ok(()), Err)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.pause();
    }
}

fn run_client(ledger: &Mutex<Ledger>, client: &Client) {
    while lock(ledger).is_running {
        let last = lock(ledger).writes.last().cloned();
        if let Some(last) = last
            && let Ok(contents) = client.read(&last.keyspace, &last.key)
            && let Err(violation) = verdicts::nothing_is_lost(&[last], &contents)
        {
            lock(ledger).stale_read.get_or_insert(format!("during the step, {violation}"));
        }
        let keyspace = fastrand::choice(&lock(ledger).keyspaces).expect("default").clone();
        if lock(ledger).is_running {
            // A write that fails promises nothing.
            let _ = write(ledger, client, &keyspace);
            std::thread::park_timeout(PAUSE);
        }
    }
}

fn write(ledger: &Mutex<Ledger>, client: &Client, keyspace: &str) -> Result<(), String> {
    let key = {
        let mut ledger = lock(ledger);
        ledger.key_count += 1;
        format!("{KEYS}{:06}-at-m{}", ledger.key_count, client.number)
    };
    let revision = client.put(keyspace, &key, &verdicts::value(keyspace, &key))?;
    lock(ledger).writes.push(Write { keyspace: keyspace.to_owned(), key, revision });
    Ok(())
}
