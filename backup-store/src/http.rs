//! The HTTP client for the stores. It replaces that of `object_store`, which limits the duration of
//! a request instead of the time without progress, and refuses self-signed certificates.

mod trust;

use std::error::Error;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::{Body, Client, NoProxy, Proxy, Response};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::document::DOCUMENT_BYTES_MAX;

/// How long a request may make no progress, unless the variable `…_READ_TIMEOUT` is set.
const STALL_MAX: Duration = Duration::from_secs(30);

/// A request makes progress whenever the connection takes this much of its body.
const CHUNK_BYTES: usize = 64 << 10;

/// The maximum size of Linux's send buffer. The client cannot watch it drain, so each MiB in it
/// extends the limit by its own length. TCP itself ends a connection that is dead for 30 seconds.
const BUFFERED_BYTES_MAX: u32 = 4 << 20;

/// Creates the clients for a store and for the service that issues its credentials.
#[derive(Debug)]
pub(crate) struct Connector;

/// Ends a request that makes no progress. The `read_timeout` of `reqwest` cannot do that: it runs
/// from the start of a request to the head of its response, so it would end a slow upload.
#[derive(Debug)]
struct WatchedClient {
    client: Client,
    stall_max: Duration,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = WatchedClient::new(options).map(HttpClient::new);
        client.map_err(|source| object_store::Error::Generic { store: "HTTP client", source })
    }
}

#[async_trait]
impl HttpService for WatchedClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.send(request).await?;
        self.receive(response).await
    }
}

impl WatchedClient {
    fn new(options: &ClientOptions) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let text = |key: Key| options.get_config_value(&key);
        let is_set = |key| {
            let value = text(key).unwrap_or_default().to_ascii_lowercase();
            ["1", "true", "on", "yes", "y"].contains(&value.as_str())
        };
        let duration = |key: Key| {
            let parsed = text(key).as_deref().map(humantime::parse_duration).transpose();
            parsed.map_err(|error| format!("invalid {}: {error}", key.as_ref()))
        };
        let mut builder = Client::builder()
            .user_agent(text(Key::UserAgent).unwrap_or_else(|| "starling".to_owned()))
            .https_only(!is_set(Key::AllowHttp))
            .connect_timeout(duration(Key::ConnectTimeout)?.unwrap_or(STALL_MAX))
            .http1_only();
        if let Some(limit) = duration(Key::Timeout)? {
            builder = builder.timeout(limit);
        }
        if let Some(url) = text(Key::ProxyUrl) {
            let excluded = text(Key::ProxyExcludes).and_then(|it| NoProxy::from_string(&it));
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        }
        builder = if is_set(Key::AllowInvalidCertificates) {
            builder.danger_accept_invalid_certs(true)
        } else {
            let extra = text(Key::ProxyCaCertificate).unwrap_or_default();
            let config = trust::config(!is_set(Key::NoSystemCertificates), &extra)?;
            builder.tls_backend_preconfigured(config)
        };
        let stall_max = duration(Key::ReadTimeout)?.unwrap_or(STALL_MAX);
        Ok(Self { client: builder.build()?, stall_max })
    }

    async fn send(&self, request: HttpRequest) -> Result<Response, HttpError> {
        let (mut head, body) = request.into_parts();
        let (content, progress) = (body.collect().await?.to_bytes(), Arc::new(Notify::new()));
        let buffered = u32::try_from(content.len()).unwrap_or(u32::MAX).min(BUFFERED_BYTES_MAX);
        let limit = self.stall_max.saturating_mul(1 + (buffered >> 20));
        let body = if content.len() <= CHUNK_BYTES {
            content.into()
        } else {
            head.headers.insert("content-length", content.len().into());
            watched(content, Arc::clone(&progress))
        };
        let request = self.client.request(head.method, head.uri.to_string());
        let mut response = pin!(request.headers(head.headers).body(body).send());
        loop {
            tokio::select! {
                biased;
                response = &mut response => return response.map_err(classify),
                () = progress.notified() => {}
                () = sleep(limit) => return Err(stalled(limit)),
            }
        }
    }

    /// Reads the whole body, so that a response that breaks off is retried like any other failure.
    async fn receive(&self, mut response: Response) -> Result<HttpResponse, HttpError> {
        let mut content = Vec::new();
        loop {
            let chunk = timeout(self.stall_max, response.chunk()).await;
            let chunk = chunk.map_err(|_| stalled(self.stall_max))?.map_err(classify)?;
            let Some(chunk) = chunk else { break };
            content.extend_from_slice(&chunk);
            if content.len() as u64 > DOCUMENT_BYTES_MAX {
                let error = io::Error::other("the response is too long");
                return Err(HttpError::new(HttpErrorKind::Decode, error));
            }
        }
        let mut whole = HttpResponse::new(content.into());
        *whole.status_mut() = response.status();
        *whole.headers_mut() = std::mem::take(response.headers_mut());
        Ok(whole)
    }
}

fn watched(mut content: Bytes, progress: Arc<Notify>) -> Body {
    let chunks = std::iter::from_fn(move || {
        progress.notify_one();
        let chunk = content.split_to(content.len().min(CHUNK_BYTES));
        (!chunk.is_empty()).then_some(io::Result::Ok(chunk))
    });
    Body::wrap_stream(futures::stream::iter(chunks))
}

/// Every request of a repository may be repeated, and the kind `Request` is always retried.
fn classify(error: reqwest::Error) -> HttpError {
    let kind =
        if error.is_builder() { HttpErrorKind::InvalidRequest } else { HttpErrorKind::Request };
    HttpError::new(kind, error.without_url())
}

fn stalled(limit: Duration) -> HttpError {
    HttpError::new(HttpErrorKind::Request, io::Error::other(format!("no progress for {limit:?}")))
}

#[cfg(test)]
mod tests;
