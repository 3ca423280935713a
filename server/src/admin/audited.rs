//! The audit log's lines for an admin command: what it was applied to, and how it has ended.
//!
//! The target is the path, the query and the fields of a JSON object in the body. Other bodies hold
//! rows, the metadata of a backup or the key of an object store, and are never logged.

use std::fmt::Write as _;
use std::net::IpAddr;

use axum::body::{Body, to_bytes};
use axum::http::request::Parts;
use axum::response::Response;
use schema::access::Actor;
use serde_json::{Map, Value};

use crate::auth::{Audit, Event};

/// Requests that a backup repeats for every piece. Only their failures are logged.
const REPEATED: [&str; 3] =
    ["/api/backup/export/read", "/api/backup/export/renew", "/api/backup/export/progress"];

/// The requests for each piece of a restore. Only their ends are logged, and not their bodies,
/// which have the keys of rows.
const RESTORED_PIECES: [&str; 2] = ["/api/restore/rows", "/api/dropped/rows"];

/// No handler accepts a longer JSON body.
const JSON_BYTES_MAX: usize = 2 << 20;

/// What a successful command has done, if its request does not say that. A handler adds it to its
/// response as an extension.
#[derive(Debug, Clone)]
pub(super) struct Effect(pub(super) String);

/// A command that is running. Its start is logged first, because the node may die meanwhile. Its
/// end is logged when this is dropped, so also if its client disconnects.
pub(super) struct AuditedCommand<'a> {
    audit: &'a Audit,
    actor: Actor,
    client: IpAddr,
    target: String,
    is_repeated: bool,
    /// `None` if the command is not logged.
    outcome: Option<String>,
}

impl<'a> AuditedCommand<'a> {
    pub(super) fn begin(
        audit: &'a Audit,
        actor: Actor,
        client: IpAddr,
        head: &Parts,
        body: &[u8],
    ) -> Self {
        let is_repeated = REPEATED.contains(&head.uri.path());
        let outcome = Some("unknown: the connection was closed first".to_owned());
        let target = target(head, body);
        if !is_repeated && !RESTORED_PIECES.contains(&head.uri.path()) {
            audit.record_outcome(Event::AdminCommand, &actor, client, &target, Some("begun"));
        }
        Self { audit, actor, client, target, is_repeated, outcome }
    }

    /// Logs the command with the outcome in `response`, and returns the response.
    pub(super) async fn finish(mut self, response: Response) -> Response {
        if response.status().is_success() {
            let effect = response.extensions().get::<Effect>();
            let done = effect.map_or_else(|| "done".to_owned(), |it| format!("done: {}", it.0));
            self.outcome = (!self.is_repeated).then_some(done);
            return response;
        }
        let (head, body) = response.into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
        let why = String::from_utf8_lossy(&body);
        self.outcome = Some(format!("failed with {}: {}", head.status, why.trim_end()));
        Response::from_parts(head, Body::from(body))
    }
}

impl Drop for AuditedCommand<'_> {
    fn drop(&mut self) {
        let Self { audit, actor, client, target, outcome, .. } = self;
        if outcome.is_some() {
            audit.record_outcome(Event::AdminCommand, actor, *client, target, outcome.as_deref());
        }
    }
}

/// Describes a command, as in `admin port: POST /api/members/remove node=10.0.0.3 dry_run=true`.
pub(super) fn target(head: &Parts, body: &[u8]) -> String {
    let path = head.uri.path_and_query().map_or("", |it| it.as_str());
    let mut text = format!("admin port: {} {path}", head.method);
    let is_shown = body.len() <= JSON_BYTES_MAX && !RESTORED_PIECES.contains(&head.uri.path());
    let json = if is_shown { body } else { &[] };
    let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'"');
    for (name, value) in serde_json::from_slice::<Map<_, _>>(json).unwrap_or_default() {
        // Writing to a string cannot fail.
        let _ = match value {
            Value::Null => Ok(()),
            Value::String(value) if is_plain(&value) => write!(text, " {name}={value}"),
            value => write!(text, " {name}={value}"),
        };
    }
    text
}
