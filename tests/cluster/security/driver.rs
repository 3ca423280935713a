//! The Rust driver's TLS and login, and the error for each way in which they fail.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use driver::{Builder, ConnectError, ExecuteError, ServerErrorKind, Session, Tls, TlsFailure};
use harness::cluster::settle;
use harness::{Cluster, place};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use security::{NODE_NAME, Secret, SecretFile};
use tokio::runtime::Runtime;

/// A bound for connecting, which only a hang exceeds.
const LIMIT: Duration = Duration::from_secs(25);

/// The only name in the operator's certificate.
pub(super) const OWN_NAME: &str = "db.example";

/// Phrases that a node logs about refused logins and handshakes.
pub(super) const REFUSALS: &[&str] = &["audit", "TLS", "certificate", "cql.tls_key"];

#[test]
fn the_driver_logs_in_with_and_without_tls() -> Result<()> {
    let builder = Cluster::builder("driver-login").nodes(2).secured();
    let mut cluster = builder.listed(REFUSALS).start()?;
    let client = Client::of(&cluster)?;
    let password = cluster.admin_password();
    let admin = |builder: Builder| builder.user("admin", &password);
    let ca = Tls::ca_file(cluster.ca_file())?;

    let from_pem = Tls::ca_pem(fs::read(cluster.ca_file())?)?;
    let config = Arc::new(ca.clone().into_config());
    for builder in [
        client.builder(),
        client.builder().tls(from_pem),
        client.builder().tls(config),
        client.builder().tls(ca.clone().verify_name(NODE_NAME)?),
    ] {
        let session = client.connect(admin(builder))?;
        assert_eq!(session.user(), Some("admin"));
        client.execute(&session, "SELECT * FROM system_views.nodes")?;
        ensure!(!format!("{session:?}").contains(&password), "Debug shows the password");
    }

    let secure = || client.builder().tls(ca.clone());
    for (builder, why) in [
        (secure(), "requires a user name and a password"),
        (secure().user("admin", "wrong"), "and/or password are incorrect"),
    ] {
        let error = client.refused(builder)?;
        let is_login = matches!(&error, ConnectError::Refused { error, .. }
            if error.kind == ServerErrorKind::Authentication);
        ensure!(is_login && error.to_string().contains(why), "{error}");
    }
    let foreign = Tls::ca_pem(SecretFile::from(Secret::generate()?).client_ca_pem()?)?;
    assert_eq!(client.tls_failure(foreign)?, TlsFailure::UnknownCa);
    let misnamed = client.tls_failure(ca.clone().verify_name(OWN_NAME)?)?.to_string();
    ensure!(misnamed.contains(OWN_NAME) && misnamed.contains(NODE_NAME), "{misnamed}");

    let session = client.connect(admin(secure()))?;
    client.execute(&session, "CREATE ROLE ann WITH LOGIN = true AND PASSWORD = 'of ann'")?;
    let ann = client.connect(secure().user("ann", "of ann"))?;
    let denied = client.execute(&ann, "SELECT * FROM system_views.nodes").unwrap_err();
    let is_denied = matches!(&denied, ExecuteError::Server(error)
        if error.kind == ServerErrorKind::Unauthorized);
    ensure!(is_denied && !denied.is_passing() && !denied.may_have_applied(), "{denied}");

    // A frozen node accepts the connection, but never completes the handshake.
    cluster.node(1).pause()?;
    let beside_frozen = client.connect(admin(secure()));
    cluster.node(1).resume()?;
    client.execute(&beside_frozen?, "SELECT key FROM system.local")?;
    cluster.finish()
}

#[test]
fn the_driver_verifies_the_name_and_the_dates_of_an_own_certificate() -> Result<()> {
    let folder = place::scratch("own-certificate")?;
    let (authority, pem) = (Authority::new()?, folder.path().join("node.pem"));
    authority.issue(&pem, 4000)?;
    let cluster = with_certificate("driver-own", &pem)?;
    let client = Client::of(&cluster)?;
    let ca = Tls::ca_pem(authority.pem())?;
    let named = ca.clone().verify_name(OWN_NAME)?;

    let builder = client.builder().tls(named.clone()).user("admin", cluster.admin_password());
    client.execute(&client.connect(builder)?, "SELECT key FROM system.local")?;
    ensure!(matches!(client.tls_failure(ca)?, TlsFailure::WrongName { .. }));
    assert_eq!(client.tls_failure(Tls::ca_file(cluster.ca_file())?)?, TlsFailure::UnknownCa);

    authority.issue(&pem, 2001)?;
    let failure = settle("the new certificate", || client.tls_failure(named.clone()))?;
    assert_eq!(failure, TlsFailure::Expired);
    assert_eq!(client.tls_failure(named.accept_any_name())?, TlsFailure::Expired);
    cluster.finish()
}

#[test]
fn the_driver_says_that_an_open_node_has_no_tls_and_no_login() -> Result<()> {
    let cluster = Cluster::builder("driver-open").nodes(1).listed(REFUSALS).start()?;
    let client = Client::of(&cluster)?;
    let ca = Tls::ca_pem(Authority::new()?.pem())?;
    assert_eq!(client.tls_failure(ca)?, TlsFailure::NotOffered);
    assert_eq!(client.connect(client.builder().user("ann", "unused"))?.user(), None);
    cluster.finish()
}

/// Starts a secured node whose certificate and key are in the file `pem`.
pub(super) fn with_certificate(name: &str, pem: &Path) -> Result<Cluster> {
    let builder = Cluster::builder(name).nodes(1).secured().listed(REFUSALS);
    let pem = pem.display();
    builder.set(&format!("cql.tls_cert={pem}")).set(&format!("cql.tls_key={pem}")).start()
}

/// An operator's own CA.
pub(super) struct Authority(pub(super) CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(super) fn new() -> Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Ok(Self(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?))
    }

    pub(super) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Replaces a file with a key and its certificate for [`OWN_NAME`].
    pub(super) fn issue(&self, path: &Path, expiry_year: i32) -> Result<()> {
        let (mut params, key) = (CertificateParams::new([OWN_NAME.into()])?, KeyPair::generate()?);
        params.not_after = date_time_ymd(expiry_year, 1, 1);
        let draft = path.with_extension("new");
        fs::write(&draft, params.signed_by(&key, &self.0)?.pem() + &key.serialize_pem())?;
        Ok(fs::rename(draft, path)?)
    }
}

/// An application that contacts the first node.
struct Client {
    runtime: Runtime,
    contact: String,
}

impl Client {
    fn of(cluster: &Cluster) -> Result<Self> {
        Ok(Self { runtime: Runtime::new()?, contact: cluster.addresses()[0].to_string() })
    }

    fn builder(&self) -> Builder {
        Session::builder().contact(&self.contact)
    }

    fn connect(&self, builder: Builder) -> Result<Session> {
        let connect = async { tokio::time::timeout(LIMIT, builder.connect()).await };
        Ok(self.runtime.block_on(connect)??)
    }

    fn execute(&self, session: &Session, text: &str) -> Result<(), ExecuteError> {
        self.runtime.block_on(session.execute(text)).map(drop)
    }

    /// Returns the error of a connection that must fail for good.
    fn refused(&self, builder: Builder) -> Result<ConnectError> {
        let Err(error) = self.connect(builder) else { bail!("the node accepts the client") };
        let error: ConnectError = error.downcast()?;
        ensure!(!error.is_unreachable(), "{error}");
        Ok(error)
    }

    fn tls_failure(&self, tls: Tls) -> Result<TlsFailure> {
        match self.refused(self.builder().tls(tls))? {
            ConnectError::Tls { failure, .. } => Ok(failure),
            other => bail!("not a TLS error: {other}"),
        }
    }
}
