//! The credentials of a real node: its secret file and, optionally, the operator's certificate.
//!
//! The files are read again every second. If one is unusable then, the node logs why and keeps
//! what it has.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use async_trait::async_trait;
use rustls::CommonState;
use rustls::pki_types::ServerName;
use security::{ClientTls, NODE_NAME, NodeTls, OwnCertificate, SecretFile, SecretId};
use tokio::io::{BufReader, Join, join};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::credentials::Credentials;
use super::records::RecordReader;
use super::stream::split;
use crate::clock::Clock;
use crate::config::{Config, is_certificate_name};
use crate::network::{Connection, QuickAck, Reader, Writer};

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
    names: Vec<String>,
    clock: Arc<dyn Clock>,
    loaded: ArcSwap<Loaded>,
    /// The problems of the last reload, and those that were logged.
    problems: Mutex<(Vec<String>, Vec<String>)>,
}

#[derive(Debug)]
struct Loaded {
    secrets: Arc<SecretFile>,
    own: Option<OwnCertificate>,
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
        let names = certificate_names(config, host_names);
        let loaded = Loaded::new(secrets, own.transpose()?, &names, wall_time(clock.as_ref()))?;
        warn_if_public(&secret_file);
        let loaded = ArcSwap::from_pointee(loaded);
        Ok(Self { secret_file, own_files, names, clock, loaded, problems: Mutex::default() })
    }

    /// Loads what has changed, and returns what is wrong.
    fn read_again(&self) -> Vec<String> {
        let (before, now) = (self.loaded.load_full(), wall_time(self.clock.as_ref()));
        let mut problems = Vec::new();
        let secrets = SecretFile::read(&self.secret_file).inspect_err(|error| {
            problems.push(format!("{error}; the node keeps the secrets that it has"));
        });
        let secrets = secrets.map_or_else(|_| Arc::clone(&before.secrets), Arc::new);
        let own = self.own_files.as_ref().and_then(|(chain, key)| {
            let own = OwnCertificate::read(chain, key).inspect_err(|error| {
                problems.push(format!("{error}; the node keeps the certificate that it has"));
            });
            let own = own.ok().or_else(|| before.own.clone())?;
            if let Some(why) = own.invalid_at(now) {
                problems.push(format!("clients refuse cql.tls_cert, {}: {why}", chain.display()));
            }
            Some(own)
        });
        if own != before.own {
            tracing::info!("loaded a new certificate from cql.tls_cert");
        }
        let is_due = now.abs_diff(before.issued_at) >= RENEW_EVERY;
        if secrets != before.secrets || own != before.own || is_due {
            match Loaded::new(secrets, own, &self.names, now) {
                Ok(loaded) => self.loaded.store(Arc::new(loaded)),
                Err(error) => problems.push(error.to_string()),
            }
        }
        problems
    }

    /// Logs each problem once, when two reloads in a row have seen it. One reload may fall between
    /// the writes that replace a file.
    fn report(&self, problems: Vec<String>) {
        let (seen, logged) = &mut *self.problems.lock().unwrap_or_else(PoisonError::into_inner);
        seen.retain(|problem| problems.contains(problem));
        for problem in seen.iter().filter(|problem| !logged.contains(problem)) {
            tracing::error!("{problem}");
        }
        *logged = std::mem::replace(seen, problems);
    }
}

impl Loaded {
    fn new(
        secrets: Arc<SecretFile>,
        own: Option<OwnCertificate>,
        names: &[String],
        now: Duration,
    ) -> Result<Self, security::CertificateError> {
        let clients = ClientTls::new(secrets.current(), names, own.as_ref(), now)?;
        Ok(Self { nodes: NodeTls::new(&secrets)?, clients, secrets, own, issued_at: now })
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
        Ok((split(stream, peer, QuickAck::default()), secret))
    }

    async fn accept_peer(&self, connection: Connection) -> io::Result<(Connection, SecretId)> {
        let (loaded, peer) = (self.loaded.load_full(), connection.peer);
        let acceptor = TlsAcceptor::from(Arc::clone(&loaded.nodes.server));
        let stream = acceptor.accept(buffered(connection)).await?;
        let secret = loaded.secret_of_peer(stream.get_ref().1)?;
        Ok((split(stream, peer, QuickAck::default()), secret))
    }

    async fn accept_client(&self, connection: Connection) -> io::Result<Connection> {
        let Connection { reader, writer, peer, quick_ack } = connection;
        let reader = RecordReader::new(reader, quick_ack.clone());
        let acceptor = TlsAcceptor::from(Arc::clone(&self.loaded.load().clients.0));
        Ok(split(acceptor.accept(join(reader, writer)).await?, peer, quick_ack))
    }

    fn secrets(&self) -> Arc<SecretFile> {
        Arc::clone(&self.loaded.load().secrets)
    }

    async fn reload(self: Arc<Self>) {
        let reload = tokio::task::spawn_blocking(move || self.report(self.read_again()));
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

fn wall_time(clock: &dyn Clock) -> Duration {
    Duration::from_micros(clock.wall_us().max(0).cast_unsigned())
}

/// The addresses and names under which clients may reach the node.
fn certificate_names(config: &Config, host_names: &[String]) -> Vec<String> {
    let addresses = [config.listen.advertised(), config.listen.address, config.admin_bind().ip()];
    let addresses =
        addresses.into_iter().filter(|it| !it.is_unspecified()).map(|it| it.to_string());
    let host_names = host_names.iter().filter(|name| is_certificate_name(name));
    let names = host_names.chain(&config.cql.tls_names).cloned();
    let loopback = ["127.0.0.1", "::1"].map(str::to_owned);
    let mut all: Vec<_> = addresses.chain(names).chain(loopback).collect();
    all.sort();
    all.dedup();
    all
}

fn warn_if_public(path: &Path) {
    if path.metadata().is_ok_and(|file| file.permissions().mode() & 0o004 != 0) {
        let path = path.display();
        tracing::warn!("every user of this machine can read the secret file: chmod o-r {path}");
    }
}
