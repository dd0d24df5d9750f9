//! Reads the files of TLS again when they change, without a restart.
//!
//! ```text
//! once a second ─▶ the files differ ─▶ a second later they are still the same ─▶ read ─┬▶ new connections use them
//!                                                                                      └▶ broken: logged once
//! ```
//!
//! A certificate and its key are two files: between two writes they do not fit together, which the second look avoids.
//! Connections that exist stay open, and keep the certificates of their handshake.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant, SystemTime};

use config::{Certificate, Config, TlsConfig, chain};

use super::{ClientTls, ServerTls, TlsError, expiry};
use crate::changed_files::{ChangedFiles, TLS_FILES_INTERVAL};

/// How often a certificate is reported that ends soon.
const CERTIFICATE_END_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// The files of TLS as they were when this was created.
pub struct TlsFiles {
    clients: Files,
    members: Files,
    /// How long before its end a certificate is reported.
    notice: Duration,
}

/// Files are read again until this is dropped.
pub struct Reloading {
    _running: mpsc::Sender<()>,
}

impl TlsFiles {
    /// To be called before the files are read, so that no change is missed.
    pub fn new(config: &Config) -> TlsFiles {
        let clients = Files::new(&config.client_tls);
        TlsFiles {
            clients,
            members: Files::new(&config.peer_tls),
            notice: config.diagnosis.certificate_notice,
        }
    }

    /// Logs which certificates have ended or end soon.
    pub fn report_ends(&self) {
        report_ends([&self.clients, &self.members], self.notice);
    }

    /// The same, now and once a day, and replaces the certificates of these servers and clients
    /// when their files change.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn watch(
        self,
        clients: Option<ServerTls>,
        members: Option<ServerTls>,
        to_members: ClientTls,
    ) -> io::Result<Reloading> {
        let notice = self.notice;
        let mut sides = [
            Side { with: "clients", files: self.clients, server: clients, client: None },
            Side {
                with: "members",
                files: self.members,
                server: members,
                client: Some(to_members),
            },
        ];
        let (running, stopped) = mpsc::channel();
        if sides.iter().all(|side| side.files.changed.is_empty()) {
            return Ok(Reloading { _running: running });
        }
        let mut reported = report_ends(sides.each_ref().map(|side| &side.files), notice);
        let run = move || {
            while stopped.recv_timeout(TLS_FILES_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let look = || sides.each_mut().map(Side::look).contains(&true);
                // A panic, which is in the log, must not keep later changes from being used.
                let has_changed = catch_unwind(AssertUnwindSafe(look)).unwrap_or(false);
                if has_changed || reported.elapsed() >= CERTIFICATE_END_INTERVAL {
                    reported = report_ends(sides.each_ref().map(|side| &side.files), notice);
                }
            }
        };
        // Not on the runtime: a network file system that hangs must not stop anything else.
        std::thread::Builder::new().name("tls-files".to_owned()).spawn(run)?;
        Ok(Reloading { _running: running })
    }
}

fn report_ends(sides: [&Files; 2], notice: Duration) -> Instant {
    // Clients and members often use the same files.
    let mut files: Vec<PathBuf> =
        sides.iter().flat_map(|files| files.certificates.clone()).collect();
    files.sort();
    files.dedup();
    expiry::report(&files, SystemTime::now().into(), notice);
    Instant::now()
}

/// What is made from the same files.
struct Side {
    /// Who is at the other end. Both sides often have the same files, and equal lines of the log are counted.
    with: &'static str,
    files: Files,
    server: Option<ServerTls>,
    client: Option<ClientTls>,
}

impl Side {
    /// Reads the files if they have changed. Returns whether they are used now.
    fn look(&mut self) -> bool {
        if !self.files.changed.look() {
            return false;
        }
        let (with, files) = (self.with, self.files.changed.names());
        match self.reload() {
            Ok(()) => {
                tracing::info!(with, files, "new connections use the changed TLS files");
                true
            }
            Err(error) => {
                let error = chain(&error);
                tracing::error!(
                    with,
                    files,
                    error,
                    "the changed TLS files cannot be used; the former certificates stay in use"
                );
                false
            }
        }
    }

    fn reload(&self) -> Result<(), TlsError> {
        let server = self.server.as_ref().map(ServerTls::read_again).transpose()?;
        let client = self.client.as_ref().map(ClientTls::read_again).transpose()?;
        // Both could be read: either all files are used, or none.
        if let Some(use_it) = server {
            use_it();
        }
        if let Some(use_it) = client {
            use_it();
        }
        Ok(())
    }
}

/// The files of one side.
struct Files {
    changed: ChangedFiles,
    /// Those that contain certificates.
    certificates: Vec<PathBuf>,
}

impl Files {
    fn new(config: &TlsConfig) -> Files {
        let own = match &config.certificate {
            Some(Certificate::Files(files)) => Some(files),
            // Only this member writes them.
            Some(Certificate::Generated(_)) | None => None,
        };
        let pairs: Vec<_> = own.into_iter().chain(&config.client_certificate).collect();
        let mut certificates: Vec<PathBuf> =
            pairs.iter().map(|files| files.certificate.clone()).collect();
        certificates.extend(config.trusted_ca.clone());
        let mut paths = certificates.clone();
        paths.extend(pairs.iter().map(|files| files.key.clone()));
        paths.extend(config.revoked.clone());
        Files { changed: ChangedFiles::new(paths), certificates }
    }
}
