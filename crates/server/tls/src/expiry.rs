//! Says when certificates end.

use std::path::{Path, PathBuf};
use std::time::Duration;

use time::OffsetDateTime;
use x509_parser::parse_x509_certificate;

/// Logs a line for each file with a certificate that has ended or ends within `notice`. An unreadable file is reported by its reader.
pub(super) fn report(files: &[PathBuf], now: OffsetDateTime, notice: Duration) {
    for path in files {
        let Some(end) = first_end(path) else { continue };
        let path = path.display();
        if end <= now {
            tracing::error!(%path, %end, "a certificate has expired: replace the file, a restart is not needed");
        } else if end - now <= notice {
            tracing::warn!(%path, %end, "a certificate expires soon: replace the file, a restart is not needed");
        }
    }
}

/// When the first certificate of a file ends.
pub(super) fn first_end(path: &Path) -> Option<OffsetDateTime> {
    let certificates = metastore_certificates::pem::certificates(&std::fs::read(path).ok()?);
    let ends = certificates.iter().filter_map(|certificate| {
        let (_, certificate) = parse_x509_certificate(certificate).ok()?;
        Some(certificate.validity().not_after.to_datetime())
    });
    ends.min()
}
