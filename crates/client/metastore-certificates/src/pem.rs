//! Finds the blocks of a text in PEM format.
//!
//! As in Go, text between the blocks and damaged blocks are skipped. UTF-16, a byte order mark, indentation and any line ends are accepted.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustls::pki_types::CertificateDer;

/// The part between a `BEGIN` and an `END` line.
pub struct Block {
    /// For example `EC PRIVATE KEY`.
    pub label: String,
    pub is_encrypted: bool,
    pub der: Vec<u8>,
}

pub fn blocks(pem: &[u8]) -> Vec<Block> {
    let text = text(pem);
    let parts: Vec<&str> = text.split("-----BEGIN ").collect();
    let begun = parts.windows(2).filter(|pair| ends_between_blocks(pair[0]));
    begun.filter_map(|pair| block(pair[1])).collect()
}

/// The text in which the blocks are searched. Only its ASCII characters are reliable.
///
/// UTF-16 adds only zeros and a byte order mark to ASCII, and text in UTF-8 has none of these bytes. Dropping them also reads a bundle
/// whose parts have different encodings, as PowerShell's `>>` makes one. A decoder would skip a part
/// without an error, and with it a list of revocations.
pub fn text(pem: &[u8]) -> String {
    let mut bytes = pem.to_vec();
    bytes.retain(|byte| !matches!(byte, 0 | 0xfe | 0xff));
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Whether a block may begin after this text. `# -----BEGIN` is how operators stop trusting a CA.
fn ends_between_blocks(before: &str) -> bool {
    let line = before.rsplit(['\r', '\n']).next().unwrap_or_default();
    let line = line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    line.is_empty() || (line.contains("-----END ") && line.ends_with("-----"))
}

/// The certificates, in their order.
pub fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    let certificates = blocks(pem).into_iter().filter(|block| block.label.ends_with("CERTIFICATE"));
    certificates.map(|block| block.der.into()).collect()
}

/// Reads the text after `-----BEGIN `.
fn block(text: &str) -> Option<Block> {
    let (label, rest) = text.split_once("-----")?;
    let (body, _) = rest.split_once(&format!("-----END {label}-----"))?;
    let (headers, lines): (Vec<&str>, Vec<&str>) =
        body.split(['\r', '\n']).partition(|line| line.contains(':'));
    let base64: String = lines.iter().flat_map(|line| line.split_whitespace()).collect();
    Some(Block {
        label: label.to_owned(),
        is_encrypted: headers.iter().chain([&label]).any(|line| line.contains("ENCRYPTED")),
        der: BASE64_STANDARD.decode(base64).ok()?,
    })
}

#[test]
fn blocks_are_found_as_users_save_them() {
    let clean = "-----BEGIN CERTIFICATE-----\nYWJj\nZA==\n-----END CERTIFICATE-----\n";
    for (text, count) in [
        (clean.to_owned(), 1),
        (format!("\u{feff}{clean}"), 1),
        (clean.replace('\n', " \t\r\n"), 1),
        (clean.replace('\n', "\n\n    "), 1),
        (clean.replace('\n', " "), 1),
        (clean.trim_end().repeat(2), 2),
        (format!("Bag Attributes: none\n{clean}subject=a\n{clean}"), 2),
        (format!("{}{clean}", clean.replace("YWJj", "#WJj")), 1),
        (format!("{}\n{clean}", &clean[..36]), 1),
        (format!("{clean}# {clean}"), 1),
        (format!("# old: {}", clean.replace('\n', " ")), 0),
        (clean.replace("CERTIFICATE", "CERTIFICATE REQUEST"), 0),
        (clean.replace("END CERTIFICATE", "END OTHER"), 0),
    ] {
        let expected = vec![CertificateDer::from(b"abcd".to_vec()); count];
        assert_eq!(certificates(text.as_bytes()), expected, "{text}");
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let utf16: Vec<u8> = text.encode_utf16().flat_map(unit).collect();
            assert_eq!(certificates(&utf16), expected, "UTF-16: {text}");
            assert_eq!(certificates(&[clean.as_bytes(), &utf16[..]].concat()).len(), count + 1);
        }
    }
}
