//! The HTTP client for a node's admin port.

use std::time::Duration;

use backon::{BlockingRetryable as _, ConstantBuilder};
use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Client, RequestBuilder, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use shell::Exit;
use shell::common::access::{Access, AccessError};
use shell::common::clock;
use shell::common::host::{ADMIN_PORT, CQL_PORT};
use shell::common::http::{self, HttpError, Response};

use super::advice::with_host;
use super::{AdminArgs, DEFAULT_HOST};

/// The default internode port, which the status shows in the address of a node.
const INTERNODE_PORT: u16 = 7000;
/// The request timeout. A metadata change can take up to ten seconds on the node.
const LIMIT: Duration = Duration::from_secs(30);
/// The additional time for each table, which the node creates with a metadata change of its own.
const TABLE_LIMIT: Duration = Duration::from_secs(2);
/// The delay between retries.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A longer body may still be on its way when the node refuses the request.
const SHORT_BODY_BYTES_MAX: usize = 16 << 10;
/// The timeout of the request that asks why a long body was not taken.
const REFUSAL_LIMIT: Duration = Duration::from_secs(5);

/// Why an admin request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdminError {
    #[error("cannot reach {node}: {why}")]
    Unreachable { node: String, why: String },
    #[error("{node}: {}", with_host(message, node))]
    Refused { node: String, message: String },
    /// The node is temporarily unavailable (HTTP 503 or 429).
    #[error("{node}: {}", with_host(message, node))]
    Busy { node: String, message: String },
    #[error("invalid response from {node}: {why}")]
    Malformed { node: String, why: String },
    /// The options for TLS and login are invalid or insufficient.
    #[error(transparent)]
    Access(#[from] AccessError),
}

impl AdminError {
    /// Returns the exit status for this error.
    pub(super) fn exit(&self) -> Exit {
        match self {
            Self::Unreachable { .. } => Exit::Unreachable,
            Self::Access(error) => error.exit(),
            Self::Refused { .. } | Self::Busy { .. } | Self::Malformed { .. } => Exit::Failed,
        }
    }
}

/// A response body and the node that sent it.
pub(super) struct Answer {
    node: String,
    text: String,
}

impl Answer {
    /// Sends a GET request.
    pub(super) fn get(args: &AdminArgs, path: &str) -> Result<Self, AdminError> {
        Self::get_with(args, path, &[])
    }

    /// Sends a GET request with query parameters, which it escapes.
    pub(super) fn get_with(
        args: &AdminArgs,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Self, AdminError> {
        Self::request(args, path, LIMIT, |client, url| client.get(url).query(query))
    }

    /// Sends a POST request with a JSON body.
    pub(super) fn post(
        args: &AdminArgs,
        path: &str,
        body: &impl Serialize,
    ) -> Result<Self, AdminError> {
        Self::post_within(args, path, body, LIMIT)
    }

    /// Like [`Self::post`], but with a custom timeout for slow operations.
    pub(super) fn post_within(
        args: &AdminArgs,
        path: &str,
        body: &impl Serialize,
        limit: Duration,
    ) -> Result<Self, AdminError> {
        Self::request(args, path, limit, |client, url| client.post(url).json(body))
    }

    /// Sends a POST request with a binary body.
    pub(super) fn post_bytes(
        args: &AdminArgs,
        path: &str,
        query: &[(&str, String)],
        body: &[u8],
    ) -> Result<Self, AdminError> {
        Self::request(args, path, LIMIT, |client, url| {
            client.post(url).query(query).body(body.to_vec())
        })
    }

    /// Like [`Self::post_bytes`], with a header, for a request that creates up to `tables` tables.
    pub(super) fn post_schema(
        args: &AdminArgs,
        path: &str,
        query: &[(&str, String)],
        (name, value): (&str, &str),
        body: &[u8],
        tables: usize,
    ) -> Result<Self, AdminError> {
        let limit = LIMIT + TABLE_LIMIT * u32::try_from(tables).unwrap_or(u32::MAX);
        Self::request(args, path, limit, |client, url| {
            client.post(url).query(query).header(name, value).body(body.to_vec())
        })
    }

    /// Returns the raw body with `--json`. Otherwise parses it and formats it with `show`.
    pub(super) fn text<T: DeserializeOwned>(
        self,
        args: &AdminArgs,
        show: impl FnOnce(T) -> String,
    ) -> Result<String, AdminError> {
        if args.json {
            return Ok(format!("{}\n", self.text.trim_end()));
        }
        let Self { node, text } = self;
        let read = serde_json::from_str(&text);
        read.map(show).map_err(|error| AdminError::Malformed { node, why: error.to_string() })
    }

    /// Returns the raw body.
    pub(super) fn into_text(self) -> String {
        self.text
    }

    /// Returns both the parsed and the raw body.
    pub(super) fn read_as<T: DeserializeOwned>(self) -> Result<(T, String), AdminError> {
        let Self { node, text } = self;
        match serde_json::from_str(&text) {
            Ok(read) => Ok((read, format!("{}\n", text.trim_end()))),
            Err(error) => Err(AdminError::Malformed { node, why: error.to_string() }),
        }
    }

    /// Builds the error for something that the node reported earlier but no longer has.
    pub(super) fn gone(args: &AdminArgs, message: &str) -> AdminError {
        let (node, message) = (args.host.at(ADMIN_PORT), message.to_owned());
        AdminError::Refused { node, message }
    }

    /// Sends a request. If the node demands a login, sends it once more with credentials.
    fn request(
        args: &AdminArgs,
        path: &str,
        limit: Duration,
        build: impl Fn(&Client, String) -> RequestBuilder,
    ) -> Result<Self, AdminError> {
        let mut connection = Connection::within(args, limit)?;
        let mut sent = connection.send(path, &build);
        let Connection { node, access, .. } = &connection;
        let demand = sent.as_ref().ok().filter(|sent| sent.status == StatusCode::UNAUTHORIZED);
        let next = match demand {
            Some(demand) if demand.headers.contains_key("www-authenticate") => {
                access.after_login_demand(std::slice::from_ref(node))?
            }
            Some(_) => access.after_tls_demand(node)?,
            None => None,
        };
        if let Some(access) = next {
            *args.access.lock() = Some(access);
            connection = Connection::within(args, limit)?;
            sent = connection.send(path, &build);
        }
        let text = String::from_utf8_lossy(&connection.read_body(sent)?).into_owned();
        Ok(Self { node: connection.node, text })
    }
}

impl AdminArgs {
    /// Returns the access of the last request. Before the first one, it reads the files that the
    /// options name, and prompts for the password.
    pub(super) fn access(&self) -> Result<Access, AdminError> {
        Ok(match &mut *self.access.lock() {
            Some(access) => access.clone(),
            none => none.insert(self.options.resolve()?).clone(),
        })
    }
}

/// A connection for any number of requests.
pub(super) struct Connection {
    node: String,
    access: Access,
    client: Client,
}

type Sent = Result<Response, HttpError>;

impl Connection {
    /// Uses the access of the command's last request.
    pub(super) fn new(args: &AdminArgs) -> Result<Self, AdminError> {
        Self::within(args, LIMIT)
    }

    /// Sends a POST request with a JSON body, and returns the body of the response.
    pub(super) fn post(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>, AdminError> {
        self.read_body(self.send(path, |client, url| client.post(url).json(body)))
    }

    fn within(args: &AdminArgs, limit: Duration) -> Result<Self, AdminError> {
        let access = args.access()?;
        let client = http::client(access.tls().map(AsRef::as_ref), limit);
        Ok(Self { node: args.host.at(ADMIN_PORT), access, client })
    }

    fn send(&self, path: &str, build: impl Fn(&Client, String) -> RequestBuilder) -> Sent {
        let scheme = if self.access.tls().is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}{path}", self.node);
        let request = || self.authorized(build(&self.client, url.clone()));
        let sent = http::send(request());
        if !matches!(sent, Err(HttpError::Other(_))) || !has_long_body(request()) {
            return sent;
        }
        // A node refuses a caller without reading the body, and the broken connection can hide
        // its response. The same request without a body gets the same refusal.
        let probed = http::send(request().body("").timeout(REFUSAL_LIMIT));
        let is_refusal = match &probed {
            Ok(response) => matches!(
                response.status,
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::TOO_MANY_REQUESTS
            ),
            Err(error) => !matches!(error, HttpError::Other(_)),
        };
        if is_refusal { probed } else { sent }
    }

    fn authorized(&self, mut request: RequestBuilder) -> RequestBuilder {
        // Each request asks anew, because the admin token changes when the secret is rotated.
        if let Some(value) = self.access.authorization() {
            let mut value = HeaderValue::try_from(value).expect("base64 and hexadecimal are valid");
            value.set_sensitive(true);
            request = request.header(AUTHORIZATION, value);
        }
        request
    }

    fn read_body(&self, sent: Sent) -> Result<Vec<u8>, AdminError> {
        let Response { status, body, .. } = sent.map_err(|error| self.failed(&error))?;
        if status.is_success() {
            return Ok(body);
        }
        let why = match status {
            StatusCode::NOT_FOUND if body.is_empty() => {
                "this command needs a newer release".to_owned()
            }
            _ => words(&String::from_utf8_lossy(&body)),
        };
        let (node, message) = (self.node.clone(), format!("{status}: {why}"));
        if matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            return Err(AdminError::Busy { node, message });
        }
        Err(AdminError::Refused { node, message })
    }

    fn failed(&self, error: &HttpError) -> AdminError {
        let node = self.node.clone();
        if let Some(why) = wrong_port(&node) {
            return AdminError::Unreachable { node, why: format!("{why} ({error})") };
        }
        if let HttpError::Tls(failure) = error {
            let message = format!("{error}{}", self.access.tls_hint(failure));
            return AdminError::Refused { node, message };
        }
        if matches!(error, HttpError::NotHttp) {
            let why = format!("{error}. This command needs the admin port, usually {ADMIN_PORT}");
            return AdminError::Unreachable { node, why };
        }
        // A node that listens on its machine's own address does not listen on the default host.
        let is_default = node == format!("{DEFAULT_HOST}:{ADMIN_PORT}");
        let hint =
            if is_default { ". If the node listens on another address, use --host" } else { "" };
        AdminError::Unreachable { node, why: format!("{error}{hint}") }
    }
}

fn has_long_body(request: RequestBuilder) -> bool {
    let Ok(request) = request.build() else { return false };
    let body = request.body().and_then(reqwest::Body::as_bytes);
    body.is_some_and(|bytes| bytes.len() > SHORT_BODY_BYTES_MAX)
}

/// Repeats an idempotent request while the node is unreachable or busy, for at most `patience`.
pub(super) fn retry<T>(
    patience: Duration,
    request: impl Fn() -> Result<T, AdminError>,
) -> Result<T, AdminError> {
    let begun = clock::now();
    let may_repeat = |error: &AdminError| {
        matches!(error, AdminError::Unreachable { .. } | AdminError::Busy { .. })
            && begun.elapsed() < patience
    };
    let pauses = ConstantBuilder::new().with_delay(RETRY_PAUSE).without_max_times();
    request.retry(pauses).when(may_repeat).call()
}

/// Names the admin port if a request has failed at the default port of another service.
fn wrong_port(node: &str) -> Option<String> {
    let (host, port) = node.rsplit_once(':')?;
    let users = match port.parse().ok()? {
        CQL_PORT => "CQL clients",
        INTERNODE_PORT => "other nodes",
        _ => return None,
    };
    Some(format!(
        "port {port} is for {users}, and this command needs the admin port: try {host}:{ADMIN_PORT}"
    ))
}

/// Extracts an error message from a body: the JSON field `error`, or else the plain text.
fn words(text: &str) -> String {
    let json = serde_json::from_str::<serde_json::Value>(text).ok();
    let error = json.as_ref().and_then(|json| json.get("error")?.as_str());
    error.unwrap_or(text).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    /// Starts a mock node that sends `answer` to one GET request.
    fn node(answer: &'static str) -> AdminArgs {
        node_after_closing(0, answer)
    }

    /// Like [`node`], but it first closes some connections without a response.
    fn node_after_closing(connections: usize, answer: &'static str) -> AdminArgs {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let host = listener.local_addr().unwrap().to_string().parse().unwrap();
        let serve = move || {
            listener.incoming().take(connections).for_each(drop);
            let (mut stream, _) = listener.accept().unwrap();
            let mut lines = BufReader::new(&stream).lines().map(Result::unwrap);
            lines.find(String::is_empty).expect("the head of a request ends with an empty line");
            stream.write_all(answer.as_bytes()).unwrap();
        };
        std::thread::Builder::new().spawn(serve).unwrap();
        AdminArgs::new(host, Access::default())
    }

    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\n{\"a\":1}";

    #[test]
    fn an_answer_is_shown_or_printed_as_it_came() {
        let mut args = node(OK);
        let answer = Answer::get(&args, "/api/x").unwrap();
        let show = |value: serde_json::Value| value["a"].to_string();
        assert_eq!(answer.text(&args, show).unwrap(), "1");

        args = node(OK);
        args.json = true;
        assert_eq!(Answer::get(&args, "/").unwrap().text(&args, show).unwrap(), "{\"a\":1}\n");
    }

    #[test]
    fn an_error_shows_the_message_of_the_node() {
        let args =
            node("HTTP/1.1 409 Conflict\r\ncontent-length: 20\r\n\r\n{\"error\":\"no seed\"} ");
        let error = Answer::get(&args, "/").err().unwrap();
        assert!(error.to_string().ends_with(": 409 Conflict: no seed"), "{error}");
        assert_eq!(error.exit(), Exit::Failed);
    }

    #[test]
    fn a_refusal_is_reported_although_it_has_cut_off_a_long_body() {
        let post = |answer, bytes| {
            let args = node_after_closing(1, answer);
            Answer::post_bytes(&args, "/", &[], &vec![0; bytes]).err().unwrap()
        };
        let forbidden = "HTTP/1.1 403 Forbidden\r\ncontent-length: 2\r\n\r\nno";
        let error = post(forbidden, 1 << 20);
        assert!(error.to_string().ends_with(": 403 Forbidden: no"), "{error}");
        // The success of a request without the body means nothing, and a command is not repeated.
        assert_eq!(post(OK, 1 << 20).exit(), Exit::Unreachable);
        assert_eq!(post(forbidden, 1).exit(), Exit::Unreachable);
    }

    #[test]
    fn an_invalid_response_is_reported_as_malformed() {
        let args = node(OK);
        let answer = Answer::get(&args, "/").unwrap();
        let error = answer.text(&args, |_: Vec<u8>| String::new()).unwrap_err();
        assert_eq!(error.exit(), Exit::Failed);
    }

    #[test]
    fn a_port_of_another_protocol_is_explained() {
        let args = node("this is not HTTP\r\n\r\n");
        let error = Answer::get(&args, "/").err().unwrap();
        assert!(error.to_string().ends_with("needs the admin port, usually 7080"), "{error}");
    }

    #[test]
    fn only_an_absent_or_busy_node_is_asked_again_and_only_within_the_patience() {
        let busy = || AdminError::Busy { node: String::new(), message: String::new() };
        let refused = || AdminError::Refused { node: String::new(), message: String::new() };
        for (patience, attempts) in [(LIMIT, 2), (Duration::ZERO, 1)] {
            let asked = std::cell::Cell::new(0);
            let request = || {
                asked.set(asked.get() + 1);
                Err::<(), _>(if asked.get() == 1 { busy() } else { refused() })
            };
            assert!(retry(patience, request).is_err());
            assert_eq!(asked.get(), attempts);
        }
    }

    #[test]
    fn a_closed_port_is_unreachable() {
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let args = AdminArgs::new(free.to_string().parse().unwrap(), Access::default());
        let error = Answer::get(&args, "/").err().unwrap();
        assert_eq!(error.exit(), Exit::Unreachable);
        assert!(error.to_string().starts_with(&format!("cannot reach {free}: ")), "{error}");
    }
}
