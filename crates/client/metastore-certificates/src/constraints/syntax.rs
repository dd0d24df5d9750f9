//! Finds the parts of names that constraints apply to. Names that Go cannot read have none.

use std::net::IpAddr;

/// Go demands little: printable ASCII, and no empty label. The empty name has no label.
pub(super) fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_graphic());
    text.is_empty() || text.split('.').all(is_label)
}

/// `None` if the URI has no host, such as `urn:a`, or if its host is an IP address.
pub(super) fn host_of_uri(uri: &str) -> Option<&str> {
    let (scheme, rest) = uri.split_once("://").or_else(|| Some(("", uri.strip_prefix("//")?)))?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let (user, address) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (host, port) = address.split_once(':').unwrap_or((address, ""));
    let is_valid = consists_of(scheme, "+-.")
        && consists_of(user, "-._~!$&'()*+,;=:%@")
        && consists_of(host, "-._~!$&'()*+,;=")
        && port.chars().all(|c| c.is_ascii_digit());
    let is_name = !host.is_empty() && is_domain(host) && host.parse::<IpAddr>().is_err();
    (is_valid && is_name).then_some(host)
}

fn consists_of(text: &str, punctuation: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// An email address of RFC 2821.
pub(super) struct Mailbox<'a> {
    /// Without quotes and escapes, so that each mailbox has one spelling.
    pub(super) local: String,
    pub(super) domain: &'a str,
}

impl<'a> Mailbox<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Mailbox<'a>> {
        let is_quoted = text.starts_with('"');
        let mut rest = text.strip_prefix('"').unwrap_or(text).chars();
        let mut local = String::new();
        let domain = loop {
            match rest.next()? {
                '"' if is_quoted => break rest.as_str().strip_prefix('@')?,
                '@' if !is_quoted => break rest.as_str(),
                '\\' => local.push(rest.next()?),
                c if is_quoted && !"\0\t\n\r".contains(c) => local.push(c),
                c if c.is_ascii_graphic() && !"\"(),:;<>[]".contains(c) => local.push(c),
                _ => return None,
            }
        };
        let is_valid = text.is_ascii() && (is_quoted || !local.split('.').any(str::is_empty));
        (is_valid && is_domain(domain)).then_some(Mailbox { local, domain })
    }
}

#[test]
fn a_mailbox_has_one_spelling() {
    for (text, local) in [
        ("a.b+c@d", Some("a.b+c")),
        (r#""a"@d"#, Some("a")),
        (r#""a@\" b"@d"#, Some(r#"a@" b"#)),
        (r"a\@b@d", Some("a@b")),
        (r#""a@d"#, None),
        (r#""a"b@d"#, None),
        ("a..b@d", None),
        ("a b@d", None),
        ("@d", None),
        ("a@d.", None),
        ("a\\", None),
    ] {
        assert_eq!(Mailbox::parse(text).map(|it| it.local).as_deref(), local, "{text}");
    }
}
