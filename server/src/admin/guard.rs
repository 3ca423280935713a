//! Protects the admin port against cross-site request forgery and DNS rebinding.
//!
//! A browser sends the requests of any web page with the network access of its user. The guard
//! stops two attacks:
//!
//! - A page sends a request that changes something. Such a request has an `Origin` header, and is
//!   always refused.
//! - A page makes its own host name resolve to this node (DNS rebinding). The browser then treats
//!   the port as same-origin and lets the page read responses. Such a request has the page's name
//!   in `Host`, and is refused unless that is a name of this node.
//!
//! Other programs send no browser-only headers, and may use any host name.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::config::Config;

/// The maximum length of a DNS name.
const NAME_MAX: usize = 253;

/// The host names under which browsers may open the admin port. IP addresses are always allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedHosts(Vec<String>);

impl AllowedHosts {
    /// Collects `localhost`, the names in the configuration, the machine's `hostname`, and its
    /// aliases in `hosts`, which is the text of `/etc/hosts`.
    pub fn new(config: &Config, hostname: &str, hosts: &str) -> Self {
        let hostname = hostname.trim();
        let lines = hosts.lines().map(|line| line.split('#').next().unwrap_or_default());
        let lines = lines.map(|line| line.split_whitespace().skip(1));
        let beside = lines.filter(|names| names.clone().any(|name| name == hostname)).flatten();
        let names = ["localhost", hostname].into_iter().chain(beside).chain(config.allowed_hosts());
        Self(names.map(normalize).filter(|name| !name.is_empty()).collect())
    }

    /// Like [`Self::new`], but reads the host name and `/etc/hosts` from this machine.
    pub fn of_this_machine(config: &Config) -> Self {
        // An unreadable file contributes no names.
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        Self::new(config, &read("/proc/sys/kernel/hostname"), &read("/etc/hosts"))
    }

    /// The names, and the suffixes with their leading dots.
    pub fn names(&self) -> &[String] {
        &self.0
    }

    /// Whether `host` is allowed. An entry with a leading dot matches all names with that suffix.
    fn have(&self, host: &str) -> bool {
        let is_meant =
            |name: &String| host == name || (name.starts_with('.') && host.ends_with(name));
        self.0.iter().any(is_meant)
    }

    /// Returns the reason to refuse a request, or `None` if it is allowed.
    fn refusal(&self, method: &Method, headers: &HeaderMap) -> Option<String> {
        if method != Method::GET && headers.contains_key(header::ORIGIN) {
            return Some("changes are not accepted from web pages".to_owned());
        }
        let host = requested_host(headers);
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        (is_from_browser(headers) && !is_address && !self.have(&host)).then(|| {
            let host: String = host.chars().take(NAME_MAX).collect();
            format!(
                "{host:?} is not a known name of this node: open it by its IP address, or add the name to \
                 admin.hosts in its configuration"
            )
        })
    }
}

/// Middleware that refuses requests which a foreign web page may have sent.
pub(super) async fn guard_browsers(
    State(names): State<Arc<AllowedHosts>>,
    request: Request,
    next: Next,
) -> Response {
    match names.refusal(request.method(), request.headers()) {
        Some(why) => (StatusCode::FORBIDDEN, format!("{why}\n")).into_response(),
        None => next.run(request).await,
    }
}

/// Normalizes a host name: converts it to lower case and removes a trailing dot.
fn normalize(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

/// Returns the normalized name or address in the `Host` header, without the port.
fn requested_host(headers: &HeaderMap) -> String {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = host.and_then(|host| host.parse::<Authority>().ok());
    host.map_or_else(String::new, |host| normalize(host.host()))
}

/// Whether a browser sent the request. Browsers send `Sec-Fetch-…` only over loopback and HTTPS,
/// and some let a page set `User-Agent`. No browser lets a page remove `Accept-Language`.
fn is_from_browser(headers: &HeaderMap) -> bool {
    let extra_headers = [header::ACCEPT_LANGUAGE, header::ORIGIN, header::REFERER];
    let agent = headers.get(header::USER_AGENT).map_or(&b""[..], |agent| agent.as_bytes());
    extra_headers.iter().any(|name| headers.contains_key(name))
        || headers.contains_key("sec-fetch-site")
        || agent.starts_with(b"Mozilla/")
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    const BROWSER: (&str, &str) = ("accept-language", "");

    fn names() -> AllowedHosts {
        let mut config = Config::default();
        config.cluster.seeds =
            ["db1:7000", "10.0.0.2:7000", "[fd00::1]:7000"].map(str::to_owned).into();
        config.listen.advertise = "Db3.example.".parse().unwrap();
        config.admin.hosts = ["console.example", ".svc.cluster.local"].map(str::to_owned).into();
        let hosts = "10.0.0.9 other other.example\n10.0.0.3\tdb3.corp db3 # and more\n";
        AllowedHosts::new(&config, "db3\n", hosts)
    }

    fn refusal(method: &Method, host: &str, extra_headers: &[(&str, &str)]) -> Option<String> {
        let all = [("host", host)];
        let headers = all.iter().chain(extra_headers).map(|(name, value)| {
            (name.parse::<HeaderName>().unwrap(), value.parse::<HeaderValue>().unwrap())
        });
        names().refusal(method, &headers.collect())
    }

    #[test]
    fn a_browser_must_use_an_ip_address_or_an_allowed_name() {
        for own in [
            "127.0.0.1:7080",
            "10.9.8.7",
            "[::1]:7080",
            "[fd00::1]",
            "localhost:7080",
            "db1:7080",
            "db3",
            "DB3.corp:7080",
            "db3.example",
            "console.example.:7080",
            "starling-4.starling.default.svc.cluster.local:7080",
        ] {
            assert_eq!(refusal(&Method::GET, own, &[BROWSER]), None, "{own}");
        }
        for strange in [
            "evil.example:7080",
            "",
            "other",
            "other.example",
            "10.0.0.3.evil.example",
            "1",
            "::1",
            "evil-console.example",
            "db3.evil.example",
            "svc.cluster.local",
            "127.0.0.1@evil.example",
        ] {
            let why = refusal(&Method::GET, strange, &[BROWSER]).expect(strange);
            assert!(why.contains("admin.hosts") && why.contains("IP address"), "{why}");
        }
        let long = refusal(&Method::GET, &"a".repeat(60_000), &[BROWSER]).unwrap();
        assert!(long.len() < 2 * NAME_MAX, "{}", long.len());
    }

    #[test]
    fn browsers_are_detected_by_their_headers_and_other_programs_pass() {
        for extra_headers in [
            BROWSER,
            ("referer", "http://evil.example/"),
            ("origin", "null"),
            ("sec-fetch-site", "same-origin"),
            ("user-agent", "Mozilla/5.0 (X11; Linux x86_64; rv:9.0) Gecko/20100101 Firefox/9.0"),
        ] {
            assert!(
                refusal(&Method::GET, "evil.example", &[extra_headers]).is_some(),
                "{extra_headers:?}"
            );
        }
        for agent in ["curl/8.5.0", "Prometheus/2.53.0", "kube-probe/1.30", "Go-http-client/1.1"] {
            let extra_headers =
                [("user-agent", agent), ("accept", "*/*"), ("accept-encoding", "gzip")];
            assert_eq!(refusal(&Method::GET, "starling-1:7080", &extra_headers), None, "{agent}");
            assert_eq!(refusal(&Method::POST, "starling-1:7080", &extra_headers), None, "{agent}");
        }
    }

    #[test]
    fn changes_from_web_pages_are_refused_even_from_the_same_origin() {
        let extra_headers = [("origin", "http://127.0.0.1:7080")];
        let why = refusal(&Method::POST, "127.0.0.1:7080", &extra_headers);
        assert_eq!(why.as_deref(), Some("changes are not accepted from web pages"));
        assert_eq!(refusal(&Method::GET, "127.0.0.1:7080", &extra_headers), None);
    }
}
