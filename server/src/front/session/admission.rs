//! How a connection gets from its first byte to its first statement.
//!
//! ```text
//! Startup ── STARTUP ─┬─ READY ──────────────────────────────────────────────┬─> Admitted
//!                     └─ AUTHENTICATE ─> Login ── AUTH_RESPONSE ── AUTH_SUCCESS ┘
//! ```
//!
//! A client whose certificate has a role gets READY, so a driver needs no authenticator. Any other
//! certificate is ignored, and only explains a failed login.
//!
//! Until then it may send only short frames, and no request is read while a password is checked.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures::future::BoxFuture;
use plan::{ClientDriver, ConnectedClient};
use repair::version::ClientId;
use schema::access::Actor;
use security::ClientCertificate;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use wire::{AuthToken, Compression, ErrorKind, ErrorReply, SegmentReader, Startup, Version};

use super::Session;
use crate::auth::{Admission, Event, Login, LoginError, Presented, Registration, Ticket};
use crate::front::framing::SegmentedOutput;
use crate::network::{PauseWatch, SocketInput};

/// The maximum length of a driver's name and of its version in `system_views.clients`.
const DRIVER_CHARS_MAX: usize = 100;

/// What the listener knows about a new connection.
#[derive(Debug)]
pub(in crate::front) struct Arrival {
    pub(in crate::front) peer: SocketAddr,
    pub(in crate::front) is_tls: bool,
    pub(in crate::front) certificate: Option<Presented>,
    pub(in crate::front) input: SocketInput,
    pub(in crate::front) pauses: PauseWatch,
    /// Its place among the connections that have not logged in, on a node with a secret.
    pub(in crate::front) ticket: Option<Arc<Ticket>>,
    /// Its place among all connections, if it has one already.
    pub(in crate::front) place: Option<OwnedSemaphorePermit>,
}

impl From<SocketAddr> for Arrival {
    fn from(peer: SocketAddr) -> Self {
        Self {
            peer,
            is_tls: false,
            certificate: None,
            input: SocketInput::default(),
            pauses: PauseWatch::default(),
            ticket: None,
            place: None,
        }
    }
}

/// What the session expects from the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Startup,
    Login,
    Admitted,
}

/// The stream of an `AUTH_RESPONSE`, and its outcome.
type CheckedLogin = (i16, Result<Login, LoginError>);

/// A connection's role, and the state of its login.
pub(super) struct Entrance {
    pub(super) step: Step,
    pub(super) actor: Actor,
    /// The password check that is running.
    pub(super) login: Option<BoxFuture<'static, CheckedLogin>>,
    /// Cancelled when the node stops, or the client may no longer do anything.
    pub(super) close: CancellationToken,
    pub(super) arrival: Arrival,
    compression: Option<Compression>,
    /// The name and the version of the client's driver.
    driver: [Option<String>; 2],
    registration: Option<Registration>,
    /// Why the client's certificate did not log it in.
    certificate_refusal: Option<String>,
}

impl Entrance {
    pub(super) fn new(arrival: Arrival, close: CancellationToken) -> Self {
        Self {
            step: Step::Startup,
            actor: Actor::default(),
            login: None,
            close,
            arrival,
            compression: None,
            driver: [None, None],
            registration: None,
            certificate_refusal: None,
        }
    }

    pub(super) fn address(&self) -> IpAddr {
        self.arrival.peer.ip()
    }

    /// Waits for the running password check. This is cancel-safe.
    pub(super) async fn checked_login(&mut self) -> CheckedLogin {
        let Some(login) = &mut self.login else { return std::future::pending().await };
        let checked = login.await;
        self.login = None;
        checked
    }
}

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> Session<R, W> {
    /// Answers STARTUP.
    pub(super) fn start(&mut self, stream: i16, startup: &Startup) {
        if self.entrance.step != Step::Startup {
            return self.refuse_out_of_turn(stream);
        }
        let version = startup.cql_version();
        let is_known = version.is_some_and(|version| {
            let major = version.split('.').next().and_then(|major| major.parse::<u32>().ok());
            major.is_some_and(|major| major >= 3)
        });
        if !is_known {
            let version = version.unwrap_or("none");
            let text = format!("CQL_VERSION {version}: 3.0.0 or later is needed");
            return self.refuse(stream, &ErrorReply::new(ErrorKind::Protocol, text));
        }
        let compression = match startup.compression() {
            Ok(compression) => compression,
            Err(error) => return self.refuse(stream, &error.into()),
        };
        if self.front.serving().is_none() {
            let why = self.front.parts.phase.load().waits_for();
            let why = why.as_deref().unwrap_or("the cluster is being formed");
            let text = format!("this node is not ready yet: {why}");
            return self.refuse(stream, &ErrorReply::new(ErrorKind::IsBootstrapping, text));
        }
        let shorten = |text: &str| text.chars().take(DRIVER_CHARS_MAX).collect();
        let driver =
            ["DRIVER_NAME", "DRIVER_VERSION"].map(|name| startup.option(name).map(shorten));
        (self.entrance.driver, self.entrance.compression) = (driver, compression);
        self.connection.id.get_or_init(|| match startup.option("CLIENT_ID") {
            Some(name) if !name.is_empty() => ClientId::of(name),
            _ if self.front.parts.config.cql.order_by_connection => {
                ClientId(self.front.parts.random.next_u64())
            }
            _ => {
                self.clock.get_or_insert_default();
                ClientId::of(&self.entrance.address().to_canonical().to_string())
            }
        });
        if let Err(error) = self.answer_startup(stream) {
            return self.refuse(stream, &error);
        }
        self.driver = ClientDriver::from_name(startup.option("DRIVER_NAME").unwrap_or_default());
        match self.version {
            Version::V4 => self.compression = compression,
            Version::V5 => self.begin_segments(compression),
        }
    }

    /// Starts to check the password of an `AUTH_RESPONSE`.
    pub(super) fn log_in(&mut self, stream: i16, token: &AuthToken) {
        if self.entrance.step != Step::Login {
            return self.refuse_out_of_turn(stream);
        }
        let (user, password) = match token.credentials() {
            // The Rust driver sends this if it has only a certificate, to learn what is wrong.
            Ok(("", [])) if self.entrance.arrival.is_tls => {
                let none = "no password was given, and the node has received no client \
                            certificate: it asks for one only if cql.tls_client_ca is set";
                let why = self.entrance.certificate_refusal.as_deref().unwrap_or(none);
                let error = ErrorReply::new(ErrorKind::BadCredentials, why.to_owned());
                return self.refuse(stream, &error);
            }
            Ok((user, password)) => (user.to_owned(), password.to_vec()),
            Err(error) => {
                self.audit(Event::LoginFailed, &error);
                let error = ErrorReply::new(ErrorKind::BadCredentials, error.to_string());
                return self.refuse_login(stream, error);
            }
        };
        let (logins, client) = (Arc::clone(&self.front.parts.logins), self.entrance.address());
        let login = async move { (stream, logins.log_in(&user, &password, client).await) };
        self.entrance.login = Some(Box::pin(login));
    }

    /// Answers an `AUTH_RESPONSE`. After a failure the client may try again.
    pub(super) fn finish_login(&mut self, stream: i16, login: Result<Login, LoginError>) {
        match login.map_err(ErrorReply::from).and_then(|login| self.admit(login, None)) {
            Ok(()) => {
                let how = if self.entrance.arrival.is_tls { "TLS" } else { "plain text" };
                self.audit(Event::Login, &format_args!("CQL over {how}"));
                self.reply_to(stream).auth_success();
            }
            Err(error) => self.refuse_login(stream, error),
        }
    }

    fn refuse_login(&mut self, stream: i16, mut error: ErrorReply) {
        if let Some(why) = &self.entrance.certificate_refusal {
            error.message = format!("{}. {why}", error.message);
        }
        self.refuse(stream, &error);
    }

    /// Admits the client if its certificate has a role. Returns whether it has.
    fn log_in_by_certificate(&mut self) -> Result<bool, ErrorReply> {
        let presented = self.entrance.arrival.certificate.clone();
        let Some((security, presented)) = self.front.parts.security.clone().zip(presented) else {
            return Ok(false);
        };
        match security.log_in_by_certificate(&presented, self.entrance.address()) {
            Ok((login, certificate)) => {
                let how = format!("CQL over TLS, with the certificate of {}", certificate.identity);
                self.admit(login, Some(certificate))?;
                self.audit(Event::Login, &how);
            }
            Err(why) => self.entrance.certificate_refusal = Some(why),
        }
        Ok(self.entrance.step == Step::Admitted)
    }

    /// Refuses a request that does not fit the step of the connection.
    pub(super) fn refuse_out_of_turn(&mut self, stream: i16) {
        let text = match self.entrance.step {
            Step::Startup => "the first request must be STARTUP",
            Step::Login => "this cluster requires a login: expected AUTH_RESPONSE",
            Step::Admitted => "unexpected STARTUP or AUTH_RESPONSE: the connection is ready",
        };
        self.refuse(stream, &ErrorReply::new(ErrorKind::Protocol, text));
    }

    fn answer_startup(&mut self, stream: i16) -> Result<(), ErrorReply> {
        let (is_tls, client) = (self.entrance.arrival.is_tls, self.entrance.address());
        let security = self.front.parts.security.as_ref();
        match security.map_or(Admission::Anonymous, |it| it.admission(is_tls, client)) {
            Admission::Anonymous => {
                self.admit(Login::default(), None)?;
                self.reply_to(stream).ready();
            }
            Admission::Login if self.log_in_by_certificate()? => self.reply_to(stream).ready(),
            Admission::Login => {
                self.codec.start(self.entrance.compression);
                self.entrance.step = Step::Login;
                self.reply_to(stream).authenticate();
            }
            Admission::NeedsTls => {
                self.audit(Event::ConnectionRefused, &"the client does not use TLS");
                let text = "this cluster requires TLS and a login: turn on TLS in the client, with \
                            the CA that `starling secret ca` prints";
                return Err(ErrorReply::new(ErrorKind::BadCredentials, text));
            }
        }
        Ok(())
    }

    fn admit(
        &mut self,
        Login { actor, proof }: Login,
        certificate: Option<ClientCertificate>,
    ) -> Result<(), ErrorReply> {
        let Entrance { arrival, driver: [driver_name, driver_version], close, .. } =
            &mut self.entrance;
        if arrival.place.is_none() {
            arrival.place = Some(self.front.take_place()?);
        }
        if let Some(ticket) = arrival.ticket.take() {
            ticket.release();
        }
        let client = ConnectedClient {
            address: arrival.peer,
            actor: actor.clone(),
            is_tls: arrival.is_tls,
            protocol_version: self.version.number(),
            driver_name: driver_name.take(),
            driver_version: driver_version.take(),
        };
        self.connection.proofs.log_in(proof);
        let parts = &self.front.parts;
        let registration = parts.clients.register(
            client,
            Arc::clone(&self.connection.proofs),
            certificate,
            close.clone(),
            &parts.cluster,
        );
        self.codec.ready(self.entrance.compression);
        self.entrance.registration = Some(registration);
        (self.entrance.step, self.entrance.actor) = (Step::Admitted, actor);
        Ok(())
    }

    fn audit(&self, event: Event, detail: &dyn std::fmt::Display) {
        self.front.parts.audit.record(event, &self.entrance.actor, self.entrance.address(), detail);
    }

    /// Switches both directions to segments (protocol v5). Compression then applies to segments
    /// instead of frames.
    fn begin_segments(&mut self, compression: Option<Compression>) {
        let received = std::mem::take(&mut self.inbound);
        self.segments = Some(Box::new(SegmentReader::new(compression, received)));
        self.sealed = Some(Box::new(SegmentedOutput::after(self.out.len(), compression)));
        self.recent.tell_columns_with_rows();
    }
}
