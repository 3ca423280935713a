//! Blocking HTTP requests to a node's admin port.
//!
//! The requests run on a runtime of their own, so the caller may be a plain thread or a task. The
//! blocking client of `reqwest` must not be called in a task.

use std::error::Error;
use std::sync::{LazyLock, mpsc};
use std::time::Duration;
use std::{io, iter};

use driver::TlsFailure;
use reqwest::header::HeaderMap;
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, StatusCode};
use rustls::ClientConfig;
use tokio::runtime::{Builder, Runtime};

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// The maximum size of a response body.
const BODY_BYTES_MAX: usize = 64 << 20;

static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build());

/// A complete response.
#[derive(Debug)]
pub struct Response {
    /// The status, which may be that of an error.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Vec<u8>,
}

/// Why a request got no complete response.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The node or this client refused the TLS connection.
    #[error("TLS failed: {0}")]
    Tls(TlsFailure),
    /// The port speaks another protocol.
    #[error("the response is not HTTP")]
    NotHttp,
    /// Any other cause, such as a timeout or a refused connection.
    #[error("{0}")]
    Other(String),
}

/// Returns a client whose requests time out after `limit`.
///
/// It ignores the proxies of the environment and follows no redirect, so credentials and rows go
/// only to the node.
pub fn client(tls: Option<&ClientConfig>, limit: Duration) -> Client {
    let builder = Client::builder().no_proxy().redirect(Policy::none()).http1_only();
    let builder = match tls {
        Some(tls) => builder.tls_backend_preconfigured(tls.clone()),
        // The default reads the system's certificates, and fails on a machine that has none.
        None => builder.tls_certs_only([]),
    };
    builder.connect_timeout(CONNECT_LIMIT).timeout(limit).build().expect("the settings are valid")
}

/// Sends a request, and blocks until the whole response has arrived.
pub fn send(request: RequestBuilder) -> Result<Response, HttpError> {
    let runtime = RUNTIME.as_ref().map_err(|error| HttpError::Other(error.to_string()))?;
    let (sender, receiver) = mpsc::channel();
    runtime.spawn(async move { sender.send(exchange(request).await).is_ok() });
    receiver.recv().expect("the task sends its outcome")
}

async fn exchange(request: RequestBuilder) -> Result<Response, HttpError> {
    let mut response = request.send().await?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        body.extend_from_slice(&chunk);
        if body.len() > BODY_BYTES_MAX {
            return Err(HttpError::Other("the response is too long".to_owned()));
        }
    }
    let headers = std::mem::take(response.headers_mut());
    Ok(Response { status: response.status(), headers, body })
}

impl From<reqwest::Error> for HttpError {
    fn from(error: reqwest::Error) -> Self {
        let mut innermost: &(dyn Error + 'static) = &error;
        for cause in iter::successors(Some(innermost), |outer| cause_of(*outer)) {
            if let Some(failure) = cause.downcast_ref().and_then(TlsFailure::of) {
                return Self::Tls(failure);
            }
            if cause.downcast_ref().is_some_and(hyper::Error::is_parse) {
                return Self::NotHttp;
            }
            innermost = cause;
        }
        // The outer errors say only that the request failed.
        Self::Other(innermost.to_string())
    }
}

/// Like [`Error::source`], which skips the error that an I/O error wraps.
fn cause_of<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

#[cfg(test)]
mod tests;
