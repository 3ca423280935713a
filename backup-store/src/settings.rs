//! The environment variables that configure a store's client, including its credentials.
//!
//! A command that has a fixed key passes it to the nodes, so that they need no configuration. The
//! nodes then ignore their own environment. A request can therefore neither make a node read a
//! credential file, nor send the node's own credentials to another endpoint.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::location::{Location, Service};

/// The variables that hold a fixed key.
const KEYS: &[&str] = &[
    "AWS_ACCESS_KEY_ID",
    "AZURE_STORAGE_ACCESS_KEY",
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_STORAGE_SAS_KEY",
    "AZURE_STORAGE_SAS_TOKEN",
    "GOOGLE_SERVICE_ACCOUNT_KEY",
];

/// The variables that are passed on with a key, without the prefix of their service. None names a
/// file or selects other credentials.
const PASSED_WITH_KEYS: &[&str] = &[
    "ALLOW_HTTP",
    "BASE_URL",
    "CHECKSUM_ALGORITHM",
    "CONNECT_TIMEOUT",
    "DEFAULT_REGION",
    "ENDPOINT",
    "ENDPOINT_URL",
    "ENDPOINT_URL_S3",
    "PROXY_CA_CERTIFICATE",
    "PROXY_EXCLUDES",
    "PROXY_URL",
    "READ_TIMEOUT",
    "REGION",
    "REQUEST_PAYER",
    "S3_EXPRESS",
    "SECRET_ACCESS_KEY",
    "SERVER_SIDE_ENCRYPTION",
    "SESSION_TOKEN",
    "SSE_BUCKET_KEY_ENABLED",
    "SSE_CUSTOMER_KEY_BASE64",
    "SSE_KMS_KEY_ID",
    "STORAGE_ACCOUNT_NAME",
    "STORAGE_ENCRYPTION_KEY",
    "STORAGE_ENDPOINT",
    "TIMEOUT",
    "TOKEN",
    "UNSIGNED_PAYLOAD",
    "USE_DUALSTACK_ENDPOINT",
    "VIRTUAL_HOSTED_STYLE_REQUEST",
];

/// The variables that refer to the files of the AWS command line.
const UNREAD: &[&str] =
    &["AWS_CONFIG_FILE", "AWS_DEFAULT_PROFILE", "AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE"];

/// The option for the checksum of an upload to S3.
const CHECKSUM: &str = "aws_checksum_algorithm";

/// The value of a variable is hidden in errors if its name contains one of these.
const SECRET_WORDS: &[&str] = &["CREDENTIALS", "KEY", "SECRET", "SERVICE_ACCOUNT", "TOKEN"];

/// The variables of one service, by name. `Debug` does not show them. They are serialized as a
/// list, because the audit log shows the fields of a JSON object.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings(Vec<(String, String)>);

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Settings")
    }
}

impl Settings {
    /// Reads the variables of the location's service from the environment of this process.
    pub fn from_environment(location: &Location) -> Self {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            name.into_string().ok().zip(value.into_string().ok())
        };
        Self::of(location, std::env::vars_os().filter_map(text))
    }

    /// Returns what a command passes to the nodes, or `None` if it has no fixed key.
    pub fn for_nodes(&self, location: &Location) -> Option<Self> {
        let is_key = |name: &str| KEYS.contains(&name);
        let is_option =
            |name: &str| name.split_once('_').is_some_and(|it| PASSED_WITH_KEYS.contains(&it.1));
        let Self(mut passed) = Self::of(location, self.0.iter().cloned());
        passed.retain(|(name, _)| is_key(name) || is_option(name));
        passed.iter().any(|(name, _)| is_key(name)).then_some(Self(passed))
    }

    /// Returns the endpoints and proxies, without credentials, for the audit log.
    pub fn endpoints(&self) -> Vec<String> {
        let is_endpoint = |name: &str| name.contains("ENDPOINT") || name.ends_with("_URL");
        let endpoints = self.0.iter().filter(|(name, _)| is_endpoint(name));
        endpoints.map(|(_, value)| self.redact(value)).collect()
    }

    fn of(location: &Location, variables: impl Iterator<Item = (String, String)>) -> Self {
        let prefix = match location.service {
            Service::S3 => "AWS_",
            Service::Google => "GOOGLE_",
            Service::Azure => "AZURE_",
            Service::Directory(_) => return Self::default(),
        };
        let own = variables.filter(|(name, value)| name.starts_with(prefix) && !value.is_empty());
        Self(own.collect::<BTreeMap<_, _>>().into_iter().collect())
    }

    /// The names and values as `object_store` spells its options.
    pub(crate) fn options(&self) -> BTreeMap<String, &str> {
        let mut options: BTreeMap<_, _> =
            self.0.iter().map(|(name, it)| (name.to_ascii_lowercase(), it.as_str())).collect();
        // With a checksum, S3 wants a customer's key in the completion of a multipart upload too,
        // and `object_store` does not send it there.
        if options.get("aws_server_side_encryption") != Some(&"sse-c") {
            // A bucket with Object Lock needs a checksum. The signature uses the same hash.
            options.entry(CHECKSUM.to_owned()).or_insert("sha256");
        }
        options.retain(|name, value| name != CHECKSUM || *value != "none");
        options
    }

    /// Returns a warning for each variable that selects credentials in other programs only.
    pub fn warnings(&self) -> Vec<String> {
        let unread = self.0.iter().filter(|(name, _)| UNREAD.contains(&name.as_str()));
        let warning = |(name, _): &(String, String)| {
            format!(
                "{name} is not read. Set AWS_REGION, and the variables that `aws configure \
                 export-credentials --format env` prints"
            )
        };
        unread.map(warning).collect()
    }

    /// Describes an error of the store, without credentials.
    pub(crate) fn describe(&self, error: &dyn std::error::Error) -> String {
        let mut text = error.to_string();
        // The last cause says why a connection has failed.
        let cause = std::iter::successors(error.source(), |it| it.source()).last();
        if let Some(cause) = cause.map(ToString::to_string).filter(|it| !text.contains(it)) {
            text = format!("{text}: {cause}");
        }
        let advice = "its issuer is unknown. Name the CA or the certificate in SSL_CERT_FILE";
        shorten(&self.redact(&text)).replace("UnknownIssuer", advice)
    }

    fn redact(&self, text: &str) -> String {
        let mut text = text.to_owned();
        let is_secret = |name: &str| SECRET_WORDS.iter().any(|word| name.contains(word));
        for (_, value) in self.0.iter().filter(|(name, _)| is_secret(name)) {
            text = text.replace(value, "*****");
        }
        // The other elements of an XML response can repeat the request with its session token.
        let element = |name: &str| {
            let (_, rest) = text.split_once(&format!("<{name}>"))?;
            rest.split('<').next()
        };
        let before = text.split('<').next().unwrap_or_default();
        let code = element("Code").map(|code| format!("{code}:"));
        let parts = [Some(before), code.as_deref(), element("Message")];
        let words = parts.into_iter().flatten().flat_map(str::split_whitespace);
        words.map(without_login).collect::<Vec<_>>().join(" ")
    }
}

/// Puts the cause of a failed request first, and drops the client's own description of it.
fn shorten(text: &str) -> String {
    let parts = text.split_once("Error performing ").and_then(|(_, rest)| rest.split_once(" - "));
    let Some((request, cause)) = parts else { return text.to_owned() };
    let cause = cause.trim_start_matches("Server returned non-2xx status code: ");
    let cause = cause.replace("URL scheme is not allowed", "http needs AWS_ALLOW_HTTP=true");
    format!("{cause} ({})", request.split(", max_retries").next().unwrap_or_default())
}

/// Removes the user, the password and the query, which can be a signature, if a word is a URL.
fn without_login(word: &str) -> String {
    let word = word.split('?').next().unwrap_or_default();
    let Some((login, rest)) = word.rsplit_once('@') else { return word.to_owned() };
    login
        .split_once("://")
        .map_or_else(|| rest.to_owned(), |(scheme, _)| format!("{scheme}://{rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(variables: &[(&str, &str)]) -> Settings {
        Settings(variables.iter().map(|&(name, it)| (name.to_owned(), it.to_owned())).collect())
    }

    #[test]
    fn only_a_fixed_key_and_its_options_reach_the_nodes() {
        let passed =
            |url: &str, variables: &[_]| settings(variables).for_nodes(&url.parse().unwrap());
        let (key, endpoint) = (("AWS_ACCESS_KEY_ID", "k"), ("AWS_ENDPOINT", "e"));
        let file = ("AWS_WEB_IDENTITY_TOKEN_FILE", "/etc/starling/secret");
        assert_eq!(passed("s3://b", &[key, endpoint, file]), Some(settings(&[key, endpoint])));
        assert_eq!(passed("s3://b", &[endpoint, file]), None);
        assert_eq!(passed("s3://b", &[endpoint, ("AWS_ACCESS_KEY_ID", "")]), None);
        assert_eq!(passed("s3://b", &[endpoint, ("AWS_STORAGE_SAS_KEY", "k")]), None);
        assert_eq!(passed("gs://b", &[key, ("GOOGLE_BASE_URL", "e")]), None);
        let (key, kind) = (("AZURE_STORAGE_SAS_KEY", "k"), ("AZURE_CREDENTIAL_TYPE", "azure_cli"));
        assert_eq!(passed("az://c", &[key, kind]), Some(settings(&[key])));
    }

    #[test]
    fn an_upload_with_a_customers_key_has_a_checksum_only_on_request() {
        let has_checksum = |variables: &[_]| settings(variables).options().contains_key(CHECKSUM);
        let customer = ("AWS_SERVER_SIDE_ENCRYPTION", "sse-c");
        assert!(!has_checksum(&[customer]));
        assert!(has_checksum(&[customer, ("AWS_CHECKSUM_ALGORITHM", "sha256")]));
        assert!(has_checksum(&[("AWS_SERVER_SIDE_ENCRYPTION", "AES256")]));
    }

    #[test]
    fn an_error_keeps_its_cause_and_loses_all_credentials() {
        let settings = settings(&[("AWS_ACCESS_KEY_ID", "AKIA1"), ("AWS_REGION", "north")]);
        let error = "GET https://me:pw@north/b?sig=abc - 403: <?xml version=\"1.0\"?>\n\
                     <Error><Code>Denied</Code><Message>no AKIA1</Message><Request>xyz</Request>";
        assert_eq!(settings.redact(error), "GET https://north/b - 403: Denied: no *****");
        assert_eq!(format!("{settings:?}"), "Settings");
        let error = "Generic: Error performing GET u in 5s, after 9 retries, max_retries: 99 - no";
        assert_eq!(shorten(error), "no (GET u in 5s, after 9 retries)");
        let misplaced = Settings(vec![("GOOGLE_APPLICATION_CREDENTIALS".into(), "{<key>}".into())]);
        assert_eq!(misplaced.redact("cannot open {<key>}"), "cannot open *****");
    }
}
