//! A CA for tests. It writes its certificate and those that it signs as files.

use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber,
    SignatureAlgorithm,
};
use time::{Duration, OffsetDateTime};

/// Its certificate is `NAME.pem`.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: PathBuf,
    /// Of its own key, and of those that it signs.
    algorithm: &'static SignatureAlgorithm,
}

impl Authority {
    pub fn new(folder: &Path, name: &str) -> Authority {
        Authority::with_key(folder, name, KeyPair::generate().expect("a key"))
    }

    /// With the keys that most users have, for measurements: a handshake with P-384 costs several times as much.
    pub fn with_p256(folder: &Path, name: &str) -> Authority {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        Authority::with_key(folder, name, key)
    }

    fn with_key(folder: &Path, name: &str, key: KeyPair) -> Authority {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        parameters.distinguished_name.push(DnType::CommonName, name);
        let algorithm = key.algorithm();
        let issuer = CertifiedIssuer::self_signed(parameters, key).expect("an authority");
        std::fs::write(folder.join(format!("{name}.pem")), issuer.pem()).expect("written");
        Authority { issuer, folder: folder.to_owned(), algorithm }
    }

    /// Writes a certificate for this machine with the common name `name`, and its key: `NAME.pem` and `NAME.key`.
    pub fn sign(&self, name: &str) {
        self.sign_for(name, &["localhost", "127.0.0.1"], |_| {});
    }

    /// The same for other hosts, and with other changes.
    pub fn sign_for(
        &self,
        name: &str,
        hosts: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) {
        let key = KeyPair::generate_for(self.algorithm).expect("a key");
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut parameters = CertificateParams::new(hosts).expect("names");
        parameters.distinguished_name.push(DnType::CommonName, name);
        // Python requires it.
        parameters.use_authority_key_identifier_extension = true;
        change(&mut parameters);
        let certificate = parameters.signed_by(&key, &self.issuer).expect("signed");
        // As most tools do, one after the other.
        std::fs::write(self.folder.join(format!("{name}.pem")), certificate.pem())
            .expect("written");
        let key = key.serialize_pem();
        std::fs::write(self.folder.join(format!("{name}.key")), key).expect("written");
    }

    /// A certificate that has ended yesterday.
    pub fn sign_expired(&self, name: &str) {
        self.sign_for(name, &["localhost", "127.0.0.1"], |parameters| {
            parameters.not_after = OffsetDateTime::now_utc() - Duration::days(1);
        });
    }

    /// A certificate with a serial number, for [`Authority::revoke`].
    pub fn sign_with_serial(&self, name: &str, serial: u64) {
        self.sign_for(name, &["localhost", "127.0.0.1"], |parameters| {
            parameters.serial_number = Some(serial.into());
        });
    }

    /// Writes the list of revoked certificates, `NAME.crl` in DER format and `NAME.crl.pem`.
    pub fn revoke(&self, name: &str, serials: &[u64]) {
        let now = OffsetDateTime::now_utc();
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: now,
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: now,
            next_update: now + Duration::days(1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&self.issuer).expect("signed");
        let path = |end| self.folder.join(format!("{name}.{end}"));
        std::fs::write(path("crl"), list.der()).expect("written");
        std::fs::write(path("crl.pem"), list.pem().expect("PEM")).expect("written");
    }
}

/// Writes one certificate that is its own CA to each of these files, and its key to the same names with the extension `key`.
pub fn write_self_signed(folder: &Path, files: &[&str]) {
    let hosts = ["127.0.0.1", "127.0.0.2"].map(str::to_owned);
    let created = rcgen::generate_simple_self_signed(hosts).expect("a certificate");
    for path in files.iter().map(|file| folder.join(file)) {
        std::fs::write(&path, created.cert.pem()).expect("written");
        let key = created.signing_key.serialize_pem();
        std::fs::write(path.with_extension("key"), key).expect("written");
    }
}
