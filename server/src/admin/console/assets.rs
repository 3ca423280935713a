//! Serves the console's HTML, CSS and JavaScript, which are embedded in the binary.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

/// The page may load only from this node, and may neither run inline code nor parse text as markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'";

macro_rules! embedded {
    ($($path:literal,)*) => { &[$(($path, include_str!(concat!("web/", $path)))),*] };
}

/// The path and the content of each file below `/console/`.
const FILES: &[(&str, &str)] = embedded![
    "api.js",
    "backups.js",
    "chart.js",
    "charts.css",
    "charts.js",
    "cluster.js",
    "components.css",
    "dom.js",
    "format.js",
    "health.js",
    "history.js",
    "icon.svg",
    "layout.css",
    "main.js",
    "ring.js",
    "system-view.js",
    "table.js",
    "theme.css",
    "views/events.js",
    "views/hot-keys.js",
    "views/key.js",
    "views/node.js",
    "views/nodes.js",
    "views/overview.js",
    "views/replication.js",
    "views/ring.js",
    "views/slow-queries.js",
    "views/statements.js",
    "views/table.js",
    "views/tables.js",
];

pub(super) async fn page() -> Response {
    respond("text/html; charset=utf-8", include_str!("web/index.html"))
}

pub(super) async fn file(Path(path): Path<String>) -> Response {
    let Some((_, content)) = FILES.iter().find(|(known, _)| *known == path) else {
        return (StatusCode::NOT_FOUND, "the console has no such file\n").into_response();
    };
    let content_type = match path.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    respond(content_type, content)
}

fn respond(content_type: &'static str, content: &'static str) -> Response {
    let headers = [
        ("content-type", content_type),
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        ("cache-control", "no-cache"),
    ];
    (headers, content).into_response()
}
