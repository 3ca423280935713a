//! The credentials of a real node: its secret file and, optionally, the operator's certificate and
//! the CAs of client certificates.
//!
//! The files are read again every second. If one is unusable then, the node logs why and keeps
//! what it has.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use async_trait::async_trait;
use parking_lot::Mutex;
use rustls::CommonState;
use rustls::pki_types::ServerName;
use security::{
    ClientCa, ClientCertificate, ClientTls, NODE_NAME, NodeTls, OwnCertificate, SecretFile,
    SecretId, Validity, exposure,
};
use tokio::io::{BufReader, Join, join};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::credentials::{CredentialHealth, Credentials, Presented};
use super::records::RecordReader;
use super::stream::split;
use crate::clock::Clock;
use crate::config::{Config, is_certificate_name};
use crate::network::{Connection, Reader, SocketInput, Writer};

/// How often the certificate for clients is issued again.
const RENEW_EVERY: Duration = Duration::from_hours(24);

/// rustls reads 4 KiB at a time. Internode connections are few and busy, so they get a buffer.
const PEER_BUFFER_BYTES: usize = 32 << 10;

/// TLS with rustls, under the secrets of a file.
#[derive(Debug)]
pub struct SecretFiles {
    secret_file: PathBuf,
    /// The operator's certificate and key.
    own_files: Option<(PathBuf, PathBuf)>,
    client_ca_file: Option<PathBuf>,
    names: Vec<String>,
    clock: Arc<dyn Clock>,
    loaded: ArcSwap<Loaded>,
    /// The problems of the last reload.
    problems: ArcSwap<Vec<Problem>>,
    /// The problems that were logged. The lock also makes reloads take turns.
    logged: Mutex<Vec<Problem>>,
}

/// Something that needs an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Problem {
    /// A file is unusable, or clients are refused.
    Error(String),
    Warning(String),
}

#[derive(Debug)]
struct Loaded {
    secrets: Arc<SecretFile>,
    own: Option<OwnCertificate>,
    client_ca: Option<ClientCa>,
    nodes: NodeTls,
    clients: ClientTls,
    issued_at: Duration,
}

impl SecretFiles {
    /// Reads the files that `config` names. The certificate for clients is issued for the node's
    /// addresses and for `host_names`.
    ///
    /// # Errors
    /// A file is unusable.
    pub fn load(
        config: &Config,
        host_names: &[String],
        clock: Arc<dyn Clock>,
    ) -> anyhow::Result<Self> {
        let secret_file = config.security.secret_file.clone();
        let own_files = config.cql.own_certificate();
        let secrets = Arc::new(SecretFile::read(&secret_file)?);
        let own = own_files.as_ref().map(|(chain, key)| OwnCertificate::read(chain, key));
        let client_ca_file = config.cql.client_ca();
        let client_ca = client_ca_file.as_deref().map(ClientCa::read).transpose()?;
        let (names, now) = (certificate_names(config, host_names), wall_time(clock.as_ref()));
        let loaded = Loaded::new(secrets, own.transpose()?, client_ca, &names, now)?;
        let (loaded, problems, logged) =
            (ArcSwap::from_pointee(loaded), ArcSwap::default(), Mutex::default());
        Ok(Self { secret_file, own_files, client_ca_file, names, clock, loaded, problems, logged })
    }

    /// Logs each problem once, when two reloads in a row have seen it. One reload may fall between
    /// the writes that replace a file. The text about an expiry changes daily, and so is repeated.
    fn reload_and_log(&self) {
        let mut logged = self.logged.lock();
        let now = wall_time(self.clock.as_ref());
        let unusable = self.read_again(now).into_iter().map(Problem::Error);
        let mut problems: Vec<_> =
            unusable.chain(self.check_dates(now)).chain(self.check_modes()).collect();
        let before = self.problems.swap(Arc::new(problems.clone()));
        problems.retain(|problem| before.contains(problem));
        for problem in problems.iter().filter(|problem| !logged.contains(problem)) {
            match problem {
                Problem::Error(text) => tracing::error!("{text}"),
                Problem::Warning(text) => tracing::warn!("{text}"),
            }
        }
        *logged = problems;
    }

    /// Loads what has changed, and returns what is unusable.
    fn read_again(&self, now: Duration) -> Vec<String> {
        let (before, mut problems) = (self.loaded.load_full(), Vec::new());
        let mut keep = |what: &str, error: &dyn std::fmt::Display| {
            problems.push(format!("{error}; the node keeps the {what} that it has"));
        };
        let secrets = SecretFile::read(&self.secret_file).inspect_err(|it| keep("secrets", it));
        let secrets = secrets.map_or_else(|_| Arc::clone(&before.secrets), Arc::new);
        let own = self.own_files.as_ref().and_then(|(chain, key)| {
            OwnCertificate::read(chain, key).inspect_err(|it| keep("certificate", it)).ok()
        });
        let own = own.or_else(|| before.own.clone());
        let client_ca = self
            .client_ca_file
            .as_ref()
            .and_then(|file| ClientCa::read(file).inspect_err(|it| keep("client CAs", it)).ok());
        let client_ca = client_ca.or_else(|| before.client_ca.clone());
        if own != before.own {
            tracing::info!("loaded a new certificate from cql.tls_cert");
        }
        if client_ca != before.client_ca {
            tracing::info!(target: "audit", "loaded new CAs from cql.tls_client_ca");
        }
        let is_due = now.abs_diff(before.issued_at) >= RENEW_EVERY;
        if secrets != before.secrets || own != before.own || client_ca != before.client_ca || is_due
        {
            match Loaded::new(secrets, own, client_ca, &self.names, now) {
                Ok(loaded) => self.loaded.store(Arc::new(loaded)),
                Err(error) => problems.push(error.to_string()),
            }
        }
        problems
    }

    /// Reports the loaded certificates that are invalid or expire soon.
    fn check_dates(&self, now: Duration) -> impl Iterator<Item = Problem> {
        let loaded = self.loaded.load();
        let own = self.own_files.as_ref().zip(loaded.own.as_ref()).and_then(|((file, _), own)| {
            let (dates, file) = (own.validity()?, file.display());
            let text = format!("cql.tls_cert, {file}: its certificate {}", dates.warning(now)?);
            Some(if dates.includes(now) {
                Problem::Warning(format!("renew {text}"))
            } else {
                Problem::Error(format!("clients refuse {text}"))
            })
        });
        let cas = self.client_ca_file.as_ref().zip(loaded.client_ca.as_ref());
        let cas = cas.and_then(|(file, ca)| {
            let (file, warning) = (file.display(), ca.validity()?.warning(now)?);
            let text = format!("renew cql.tls_client_ca, {file}: a certificate in it {warning}");
            Some(Problem::Warning(text))
        });
        own.into_iter().chain(cas)
    }

    /// Reports the keys to which every user has access.
    fn check_modes(&self) -> impl Iterator<Item = Problem> {
        let key = self.own_files.as_ref().and_then(|(_, key)| exposure("cql.tls_key", key));
        exposure("the secret file", &self.secret_file).into_iter().chain(key).map(Problem::Warning)
    }
}

impl Loaded {
    fn new(
        secrets: Arc<SecretFile>,
        own: Option<OwnCertificate>,
        client_ca: Option<ClientCa>,
        names: &[String],
        now: Duration,
    ) -> Result<Self, security::CertificateError> {
        let clients =
            ClientTls::new(secrets.current(), names, own.as_ref(), client_ca.as_ref(), now)?;
        Ok(Self {
            nodes: NodeTls::new(&secrets)?,
            clients,
            secrets,
            own,
            client_ca,
            issued_at: now,
        })
    }

    fn secret_of_peer(&self, session: &CommonState) -> io::Result<SecretId> {
        let certificate = session.peer_certificates().and_then(<[_]>::first);
        let secret = certificate.and_then(|certificate| self.nodes.issuer_of(certificate));
        secret.ok_or_else(|| io::Error::other(rustls::Error::NoCertificatesPresented))
    }
}

#[async_trait]
impl Credentials for SecretFiles {
    async fn connect_peer(&self, connection: Connection) -> io::Result<(Connection, SecretId)> {
        let (loaded, peer) = (self.loaded.load_full(), connection.peer);
        let name = ServerName::try_from(NODE_NAME).expect("it is a valid name");
        let connector = TlsConnector::from(Arc::clone(&loaded.nodes.client));
        let stream = connector.connect(name, buffered(connection)).await?;
        let secret = loaded.secret_of_peer(stream.get_ref().1)?;
        Ok((split(stream, peer, SocketInput::default()), secret))
    }

    async fn accept_peer(&self, connection: Connection) -> io::Result<(Connection, SecretId)> {
        let (loaded, peer) = (self.loaded.load_full(), connection.peer);
        let acceptor = TlsAcceptor::from(Arc::clone(&loaded.nodes.server));
        let stream = acceptor.accept(buffered(connection)).await?;
        let secret = loaded.secret_of_peer(stream.get_ref().1)?;
        Ok((split(stream, peer, SocketInput::default()), secret))
    }

    async fn accept_client(
        &self,
        connection: Connection,
    ) -> io::Result<(Connection, Option<Presented>)> {
        let Connection { reader, writer, peer, input } = connection;
        let reader = RecordReader::new(reader, input.clone());
        let acceptor = TlsAcceptor::from(Arc::clone(&self.loaded.load().clients.0));
        let stream = acceptor.accept(join(reader, writer)).await?;
        let presented = stream.get_ref().1.peer_certificates().map(Presented::from);
        Ok((split(stream, peer, input), presented))
    }

    fn verify_client(&self, chain: &Presented) -> Result<ClientCertificate, String> {
        let loaded = self.loaded.load();
        let ca = loaded.client_ca.as_ref().ok_or("cql.tls_client_ca is not set")?;
        ca.verify(chain, wall_time(self.clock.as_ref()))
    }

    fn health(&self) -> CredentialHealth {
        let (loaded, problems) = (self.loaded.load(), self.problems.load());
        let files = [
            ("tls_cert", loaded.own.as_ref().and_then(OwnCertificate::validity)),
            ("tls_client_ca", loaded.client_ca.as_ref().and_then(ClientCa::validity)),
        ];
        let files = files.into_iter().filter_map(|(name, dates)| Some((name, dates?)));
        let derived =
            Validity { from: loaded.issued_at, until: loaded.issued_at + ClientTls::LIFETIME };
        let text = |(Problem::Error(text) | Problem::Warning(text)): &Problem| text.clone();
        CredentialHealth {
            problems: problems.iter().map(text).collect(),
            dates: files.chain([("derived", derived)]).collect(),
        }
    }

    fn secrets(&self) -> Arc<SecretFile> {
        Arc::clone(&self.loaded.load().secrets)
    }

    async fn reload(self: Arc<Self>) {
        let reload = tokio::task::spawn_blocking(move || self.reload_and_log());
        if let Err(error) = reload.await
            && error.is_panic()
        {
            std::panic::resume_unwind(error.into_panic());
        }
    }
}

fn buffered(connection: Connection) -> Join<BufReader<Reader>, Writer> {
    join(BufReader::with_capacity(PEER_BUFFER_BYTES, connection.reader), connection.writer)
}

pub(super) fn wall_time(clock: &dyn Clock) -> Duration {
    Duration::from_micros(clock.wall_us().max(0).cast_unsigned())
}

/// The addresses and names under which clients may reach the node.
fn certificate_names(config: &Config, host_names: &[String]) -> Vec<String> {
    let addresses = [config.listen.advertised(), config.listen.address, config.admin_bind().ip()];
    let addresses = addresses.into_iter().chain(config.cql.advertise);
    let addresses = addresses.filter(|it| !it.is_unspecified()).map(|it| it.to_string());
    let host_names = host_names.iter().filter(|name| is_certificate_name(name));
    let names = host_names.chain(&config.cql.tls_names).cloned();
    let loopback = ["127.0.0.1", "::1"].map(str::to_owned);
    let mut all: Vec<_> = addresses.chain(names).chain(loopback).collect();
    all.sort();
    all.dedup();
    all
}
