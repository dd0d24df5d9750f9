//! Reads the address of a store, and the variables of AWS that go with a bucket.
//!
//! The library panics at a value that fits no URL or header, so each is checked here first.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use http::Uri;
use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path as ObjectPath;

use super::proxy::proxy_url;

/// The prefix of addresses in S3.
const S3: &str = "s3://";

const DEFAULT_REGION: &str = "us-east-1";

pub(super) enum Address {
    Directory(PathBuf),
    Bucket(Box<Bucket>),
}

pub(super) struct Bucket {
    name: String,
    pub(super) prefix: ObjectPath,
    pub(super) builder: AmazonS3Builder,
}

impl Address {
    /// It reads the environment, and neither the disk nor the network.
    pub(super) fn parse(address: &str) -> Result<Address> {
        let variables = std::env::vars_os().map(|(name, value)| {
            (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
        });
        Address::with_variables(address, variables)
    }

    fn with_variables(
        address: &str,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<Address> {
        let Some(place) = address.strip_prefix(S3) else {
            ensure!(!is_url(address), "{address} is neither a directory nor s3://BUCKET/PATH");
            ensure!(!address.starts_with('~'), "{address} begins with ~: write the whole path");
            return Ok(Address::Directory(address.into()));
        };

        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        ensure!(!name.is_empty(), "{address} has no bucket");
        ensure!(is_name(name), "{name:?} is not the name of a bucket");
        let prefix = ObjectPath::parse(prefix.trim_end_matches('/'))?;

        let mut builder = AmazonS3Builder::new();
        for (variable, value) in variables.filter(|(name, _)| name.starts_with("AWS_")) {
            let value = value.trim();
            if let Ok(key) = variable.to_ascii_lowercase().parse()
                && !value.is_empty()
            {
                check_value(key, value).context(variable)?;
                builder = builder.with_config(key, value);
            }
        }

        let builder = builder.with_bucket_name(name);
        Ok(Address::Bucket(Box::new(Bucket { name: name.to_owned(), prefix, builder })))
    }
}

impl Bucket {
    /// The URL to which the library sends its requests, unless the bucket is of S3 Express.
    pub(super) fn url(&self) -> String {
        let endpoint = self.value(Key::S3Endpoint).or_else(|| self.value(Key::Endpoint));
        let (name, region) = (&self.name, self.region());

        match (endpoint, self.is_on(Key::VirtualHostedStyleRequest)) {
            (Some(endpoint), true) => endpoint,
            (Some(endpoint), false) => format!("{}/{name}", endpoint.trim_end_matches('/')),
            (None, true) => format!("https://{name}.s3.{region}.amazonaws.com"),
            (None, false) => format!("https://s3.{region}.amazonaws.com/{name}"),
        }
    }

    pub(super) fn region(&self) -> String {
        self.value(Key::Region).unwrap_or_else(|| DEFAULT_REGION.to_owned())
    }

    pub(super) fn is_on(&self, key: Key) -> bool {
        self.value(key).is_some_and(|value| switch(&value) == Some(true) || value == "requester")
    }

    fn value(&self, key: Key) -> Option<String> {
        self.builder.get_config_value(&key)
    }
}

/// Whether it begins with a scheme, also one that has lost a slash.
pub(super) fn is_url(address: &str) -> bool {
    let is_scheme = |text: &str| !text.starts_with('.') && is_name(text.trim_start());
    address.split_once(":/").is_some_and(|(scheme, _)| is_scheme(scheme))
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "-._+:".contains(it))
}

fn switch(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "1" | "true" | "on" | "yes" | "y" => Some(true),
        "0" | "false" | "off" | "no" | "n" => Some(false),
        _ => None,
    }
}

/// The errors do not repeat the value, which may be a secret.
fn check_value(key: Key, value: &str) -> Result<()> {
    match key {
        Key::Endpoint
        | Key::S3Endpoint
        | Key::StsEndpoint
        | Key::MetadataEndpoint
        | Key::ContainerCredentialsFullUri
            if !is_endpoint(value) =>
        {
            bail!("it is not a URL such as https://s3.example.com")
        }
        Key::Endpoint | Key::S3Endpoint if value.contains(['?', '#']) => {
            bail!("it must end with its host, its port or its path")
        }
        Key::Region | Key::DefaultRegion if !is_name(value) => {
            bail!("it is not a region such as {DEFAULT_REGION}")
        }
        Key::Client(ClientConfigKey::ProxyUrl)
            if proxy_url(value).is_none_or(|url| url.path() != "/") =>
        {
            bail!("it is not a proxy such as http://proxy.example.com:3128")
        }
        Key::VirtualHostedStyleRequest
        | Key::SkipSignature
        | Key::UnsignedPayload
        | Key::Client(ClientConfigKey::AllowHttp)
            if switch(value).is_none() =>
        {
            bail!("it is neither true nor false")
        }
        _ if value.contains(char::is_control) => bail!("it has a line break or a tab inside"),
        _ => Ok(()),
    }
}

fn is_endpoint(value: &str) -> bool {
    let has_scheme = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    value.parse().is_ok_and(has_scheme) && url::Url::parse(value).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket(variables: &[(&str, &str)]) -> Result<Box<Bucket>, String> {
        let variables = variables.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
        match Address::with_variables("s3://b/path/", variables) {
            Ok(Address::Bucket(bucket)) => Ok(bucket),
            Ok(Address::Directory(_)) => panic!("it is a bucket"),
            Err(error) => Err(format!("{error:#}")),
        }
    }

    #[test]
    fn only_a_path_is_taken_for_a_directory() {
        let is_valid = |address| Address::with_variables(address, std::iter::empty()).is_ok();

        for address in ["gs://b/p", "S3://b", "s3:/b", " s3://b", "~/b", "s3://", "s3://a b"] {
            assert!(!is_valid(address), "{address}");
        }
        for address in ["/mnt/a:/b", "./gs://b", "backups", "a:b", "s3://b"] {
            assert!(is_valid(address), "{address}");
        }
    }

    #[test]
    fn white_space_around_a_variable_is_trimmed() {
        let url = |variables| bucket(variables).expect("they are valid").url();

        assert_eq!(url(&[("AWS_ENDPOINT", " http://store:9/\r\n")]), "http://store:9/b");
        assert_eq!(
            url(&[("AWS_DEFAULT_REGION", "r\n"), ("AWS_ENDPOINT", "")]),
            "https://s3.r.amazonaws.com/b"
        );
        assert_eq!(
            url(&[("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "True")]),
            "https://b.s3.us-east-1.amazonaws.com"
        );
    }

    #[test]
    fn a_proxy_needs_no_scheme_and_its_password_may_have_slashes() {
        for value in ["gate:3128", "u:/pw@gate:3128", "http://u:p/w@gate:3128/", "http://[::1]:80"]
        {
            assert!(proxy_url(value).is_some(), "{value}");
        }
    }

    #[test]
    fn an_invalid_variable_is_named_without_its_value() {
        for (name, value) in [
            ("AWS_ENDPOINT", "store:9000"),
            ("AWS_ENDPOINT_URL", "http://store:99999"),
            ("AWS_ENDPOINT", "http://store:9000/?a=b"),
            ("AWS_PROXY_URL", "socks5://gate:1080"),
            ("AWS_PROXY_URL", "http://gate:99999"),
            ("AWS_PROXY_URL", "http:/gate:3128"),
            ("AWS_PROXY_URL", "http//gate:3128"),
            ("AWS_PROXY_URL", "http:/ada:secret@gate:3128"),
            ("AWS_PROXY_URL", "http://http://ada:secret@gate:3128"),
            ("AWS_PROXY_URL", "http://http://gate:3128"),
            ("AWS_ALLOW_HTTP", "maybe"),
            ("AWS_REGION", "eu west"),
            ("AWS_SESSION_TOKEN", "first\nsecond"),
            ("AWS_SKIP_SIGNATURE", "maybe"),
        ] {
            let error = bucket(&[(name, value)]).err().expect(name);
            assert!(error.starts_with(name) && !error.contains(value), "{error}");
        }
    }
}
