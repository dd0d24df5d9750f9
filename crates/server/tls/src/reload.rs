//! Reads the files of TLS again when they change, without a restart.
//!
//! ```text
//! once a second ─▶ the files differ ─▶ a second later they are still the same ─▶ read ─┬▶ new connections use them
//!                                                                                      └▶ broken: logged once, and shown in a metric
//! ```
//!
//! A certificate and its key are two files: between two writes they do not fit together, which the second look avoids.
//! Each such pair, the CAs and the list of revoked certificates are watched separately, so a broken file holds back no other.
//! Connections that exist keep the certificates of their handshake, and stay open unless the new
//! CAs or revocations reject those.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant, SystemTime};

use config::{Certificate, Config, TlsConfig, chain};
use rustls::pki_types::UnixTime;
use telemetry::metrics::METRICS;

use super::{ClientTls, ServerTls, expiry, generated};
use crate::changed_files::{ChangedFiles, TLS_FILES_INTERVAL};
use crate::credentials::Part;
use crate::expiry::Expiry;
use crate::own_certificates::OwnCertificates;

/// How often a certificate is reported that ends soon.
const CERTIFICATE_END_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// The files of TLS as they were when this was created.
pub struct TlsFiles {
    clients: Files,
    members: Files,
    own: OwnCertificates,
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
        let clients = Files::new(&config.client_tls, "");
        TlsFiles {
            clients,
            members: Files::new(&config.peer_tls, "peer-"),
            own: OwnCertificates::new(config),
            notice: config.diagnosis.certificate_notice,
        }
    }

    /// Logs which certificates have ended or end soon.
    pub fn report_ends(&self) {
        report_ends([&self.clients, &self.members], self.notice);
    }

    /// The same, now and once a day, and replaces the certificates of these servers and clients
    /// when their files change. The metrics show when the certificates in use expire.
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
            Side { with: "clients", files: self.clients, server: clients, client: None, own: None },
            Side {
                with: "members",
                files: self.members,
                server: members,
                client: Some(to_members),
                own: Some(self.own),
            },
        ];
        METRICS.certificate_notice.set(i64::try_from(notice.as_secs()).unwrap_or(i64::MAX));
        for side in &mut sides {
            side.verify_own();
            side.files.set_metrics();
        }
        let (running, stopped) = mpsc::channel();
        if sides.iter().all(|side| side.files.parts.is_empty()) {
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
        thread_group::spawn("tls-files", run)?;
        Ok(Reloading { _running: running })
    }
}

fn report_ends(sides: [&Files; 2], notice: Duration) -> Instant {
    let parts = sides.iter().flat_map(|files| &files.parts);
    // This is a set, because clients and members often use the same files.
    let files = parts.filter_map(|watched| watched.expiry.as_ref()).collect();
    expiry::report(files, SystemTime::now().into(), notice);
    Instant::now()
}

/// What is made from the same files.
struct Side {
    /// Who is at the other end. Both sides often have the same files, and equal lines of the log are counted.
    with: &'static str,
    files: Files,
    server: Option<ServerTls>,
    client: Option<ClientTls>,
    /// `None` for clients, whose CAs this member does not know.
    own: Option<OwnCertificates>,
}

impl Side {
    /// Reads the files that have changed. Returns whether any of them are used now.
    fn look(&mut self) -> bool {
        let (with, mut used) = (self.with, Vec::new());
        let changes: Vec<bool> = self.files.parts.iter_mut().map(|it| it.changed.look()).collect();
        if !changes.contains(&true) {
            // A certificate also begins and expires.
            if self.verify_own() {
                self.files.set_metrics();
            }
            return false;
        }

        for (watched, has_changed) in self.files.parts.iter_mut().zip(changes) {
            let WatchedPart { part, changed, expiry, has_failed, .. } = watched;
            // The first use of a client reads all parts, so a part can fail because of another.
            if !has_changed && !*has_failed {
                continue;
            }

            let server = self.server.as_ref().map_or(Ok(()), |server| server.read_again(part));
            let client = self.client.as_ref().map_or(Ok(()), |client| client.read_again(part));
            let result = server.and(client);
            *has_failed = result.is_err();

            match result {
                Ok(()) => {
                    *expiry = Expiry::of(part);
                    used.push(changed.names());
                }
                Err(_) if !has_changed => {}
                Err(error) => tracing::error!(
                    with,
                    files = changed.names(),
                    error = chain(&error),
                    "the changed TLS files cannot be used; the former certificates stay in use"
                ),
            }
        }

        self.verify_own();
        self.files.set_metrics();
        if used.is_empty() {
            return false;
        }

        tracing::info!(with, files = used.join(","), "new connections use the changed TLS files");
        true
    }

    /// Returns whether other certificates are rejected than before.
    fn verify_own(&mut self) -> bool {
        let client = self.client.as_ref().and_then(ClientTls::credentials);
        let (Some(own), Some(server), Some(client)) = (&mut self.own, &self.server, client) else {
            return false;
        };
        own.verify(&server.credentials(), &client, UnixTime::now());

        let mut has_changed = false;
        for watched in &mut self.files.parts {
            let is_rejected = own.is_rejected(&watched.part);
            has_changed |= std::mem::replace(&mut watched.is_rejected, is_rejected) != is_rejected;
        }
        has_changed
    }
}

/// The files of one side.
struct Files {
    flag_prefix: &'static str,
    parts: Vec<WatchedPart>,
    /// The certificate that a startup generates.
    generated: Option<PathBuf>,
}

struct WatchedPart {
    part: Part,
    flag: &'static str,
    changed: ChangedFiles,
    /// That of the certificates in use. After a rejected change, the file has others.
    expiry: Option<Expiry>,
    /// Whether its last change was rejected.
    has_failed: bool,
    /// Whether the other members would reject its certificate.
    is_rejected: bool,
}

impl Files {
    fn new(config: &TlsConfig, flag_prefix: &'static str) -> Files {
        let watch = |part: Part| WatchedPart {
            flag: part.flag(config),
            changed: ChangedFiles::new(part.paths()),
            expiry: Expiry::of(&part),
            has_failed: false,
            is_rejected: false,
            part,
        };
        let generated = match &config.certificate {
            Some(Certificate::Generated(certificate)) => Some(generated::path(certificate)),
            Some(Certificate::Files(_)) | None => None,
        };
        Files { flag_prefix, parts: Part::all(config).into_iter().map(watch).collect(), generated }
    }

    /// The label is the flag instead of the path, because the metrics need no login.
    fn set_metrics(&self) {
        let parts = self.parts.iter();
        let ends = parts.filter_map(|watched| Some((watched.flag, watched.expiry.as_ref()?.end)));
        let generated = self.generated.as_deref().and_then(expiry::first_end);
        for (flag, end) in ends.chain(generated.map(|end| ("auto-tls", end))) {
            let flag = format!("{}{flag}", self.flag_prefix);
            METRICS.certificate_expiry.with_label_values(&[flag]).set(end.unix_timestamp());
        }

        for watched in &self.parts {
            let flag = match (self.flag_prefix, &watched.part) {
                ("", Part::Revoked(_)) => format!("client-{}", watched.flag),
                (prefix, _) => format!("{prefix}{}", watched.flag),
            };
            let is_unusable = watched.has_failed || watched.is_rejected;
            METRICS.tls_reload_failed.with_label_values(&[flag]).set(is_unusable.into());
        }
    }
}
