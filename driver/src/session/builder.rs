//! Session configuration.

use std::sync::Arc;
use std::sync::atomic::AtomicU16;
use std::time::Duration;

use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session_builder::SessionBuilder;
use types::Consistency;

use super::Session;
use super::forming::{Forming, Log};
use crate::ConnectError;
use crate::balancer::Balancer;
use crate::home::Home;
use crate::login::Login;
use crate::policies::Policies;
use crate::request::theirs;
use crate::routes::Routes;
use crate::table::StatementCache;

/// The default request timeout. It is longer than the nodes' own timeouts.
const REQUEST_LIMIT: Duration = Duration::from_secs(30);
/// The connect timeout.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// The keepalive interval and timeout. Their sum is how long it takes to detect a node that accepts
/// connections but does not respond.
const SIGN_INTERVAL: Duration = Duration::from_secs(3);
const SIGN_LIMIT: Duration = Duration::from_secs(7);
/// How often an interactive session polls for schema changes. A poll costs a few small reads.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Configures and connects a [`Session`].
///
/// ```no_run
/// use starling_driver::{ConnectError, Consistency, Session};
///
/// async fn example() -> Result<(), ConnectError> {
///     let session = Session::builder()
///         .contact("db1.example")
///         .consistency(Consistency::One)
///         .connect()
///         .await?;
///     Ok(())
/// }
/// ```
#[must_use]
#[derive(Debug, Clone)]
pub struct Builder {
    contacts: Vec<String>,
    level: Consistency,
    user: Option<Login>,
    keyspace: Option<String>,
    request_limit: Duration,
    pub(crate) policies: Policies,
    stays: bool,
    caches_tables: bool,
    log: Log,
}

impl Builder {
    pub(super) fn new() -> Self {
        Self {
            contacts: Vec::new(),
            level: Consistency::Quorum,
            user: None,
            keyspace: None,
            request_limit: REQUEST_LIMIT,
            policies: Policies::default(),
            stays: false,
            caches_tables: true,
            log: Log::default(),
        }
    }

    /// Adds a contact point, as `host` or `host:port`. The other nodes are discovered from it.
    /// It may be a forwarded port or a tunnel. The session uses all nodes that it can reach.
    /// Local consistency levels use only the data center of the first contact point that responds.
    ///
    /// ```
    /// use starling_driver::Session;
    ///
    /// let builder = Session::builder().contact("db1.example").contact("db2.example:9043");
    /// ```
    pub fn contact(mut self, host: impl Into<String>) -> Self {
        self.contacts.push(host.into());
        self
    }

    /// Sets the default consistency level, which is initially QUORUM.
    ///
    /// ```
    /// use starling_driver::{Consistency, Session};
    ///
    /// let builder = Session::builder().consistency(Consistency::One);
    /// ```
    pub fn consistency(self, level: Consistency) -> Self {
        Self { level, ..self }
    }

    /// Sets the role and the password for a cluster that requires a login. Without
    /// [`Builder::tls`], the password is sent in plain text to any node that asks for it.
    ///
    /// ```
    /// let builder = starling_driver::Session::builder().user("alice", "secret");
    /// ```
    pub fn user(self, name: impl Into<String>, password: impl Into<String>) -> Self {
        let password: String = password.into();
        self.user_with(name, move || password.clone())
    }

    /// Like [`Builder::user`], for a password that changes during the session. Each new connection
    /// calls `password`, which must return quickly.
    ///
    /// ```
    /// let password = || std::fs::read_to_string("password").unwrap_or_default();
    /// let builder = starling_driver::Session::builder().user_with("alice", password);
    /// ```
    pub fn user_with(
        self,
        name: impl Into<String>,
        password: impl Fn() -> String + Send + Sync + 'static,
    ) -> Self {
        Self { user: Some(Login::new(name.into(), Arc::new(password))), ..self }
    }

    /// Sets the keyspace used for unqualified table names.
    ///
    /// ```
    /// let builder = starling_driver::Session::builder().keyspace("shop");
    /// ```
    pub fn keyspace(self, name: impl Into<String>) -> Self {
        Self { keyspace: Some(name.into()), ..self }
    }

    /// Sets the request timeout.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let builder = starling_driver::Session::builder().request_limit(Duration::from_secs(2));
    /// ```
    pub fn request_limit(self, limit: Duration) -> Self {
        Self { request_limit: limit, ..self }
    }

    /// Sends all requests to one coordinator, as a shell user expects. This is the node behind
    /// the first contact point. If it becomes unreachable, the session switches to another node.
    /// Requests at local consistency levels never leave the data center of the first coordinator.
    ///
    /// ```
    /// let builder = starling_driver::Session::builder().contact("db1.example").stay();
    /// ```
    pub fn stay(self) -> Self {
        Self { stays: true, ..self }
    }

    /// Caches no table definitions, so [`Session::schema`] and [`Session::table_key`] find none.
    ///
    /// The `scylla` crate cannot read a Cassandra schema in which the name of a type needs quotes.
    /// Without this option, a session with such a cluster knows only its contact points.
    ///
    /// ```
    /// let builder = starling_driver::Session::builder().contact("db1.example").without_tables();
    /// ```
    pub fn without_tables(self) -> Self {
        Self { caches_tables: false, ..self }
    }

    /// Passes the session's warnings to `log`, instead of printing them to standard error. The
    /// session warns when it begins to [wait for a forming cluster](Session::set_forming_limit).
    ///
    /// ```
    /// let builder = starling_driver::Session::builder().log(|warning| println!("{warning}"));
    /// ```
    pub fn log(self, log: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { log: Log(Arc::new(log)), ..self }
    }

    /// Connects to the cluster.
    pub async fn connect(mut self) -> Result<Session, ConnectError> {
        let home = self.stays.then(|| Arc::new(Home::default()));
        let profile = ExecutionProfile::builder().request_timeout(Some(self.request_limit));
        let mut profile = self.policies.of_requests(profile.consistency(theirs(self.level)));
        if let Some(home) = &home {
            profile = profile.load_balancing_policy(Arc::<Home>::clone(home));
        }
        let mut handle = profile.clone().build().into_handle();
        let mut builder = SessionBuilder::new()
            .connection_timeout(CONNECT_LIMIT)
            .keepalive_interval(SIGN_INTERVAL)
            .keepalive_timeout(SIGN_LIMIT)
            .tls_context(self.policies.tls.clone());
        let login = self.user.take().map(Arc::new);
        if let Some(login) = &login {
            builder = builder.authenticator_provider(Arc::<Login>::clone(login));
        }
        #[cfg(feature = "tls")]
        if login.is_none() && self.policies.has_certificate() {
            // A node that refuses the certificate asks for a password, and answers an empty one
            // with the reason.
            builder = builder.user("", "");
        }
        let translator = self.policies.translator.take();
        let routes = Routes::new(self.contacts.clone(), builder.clone(), translator, self.stays);
        let routes = Arc::new(routes);
        self.policies.translator = Some(Arc::<Routes>::clone(&routes));
        #[cfg(feature = "tls")]
        let probe = self.policies.probe(CONNECT_LIMIT);
        #[cfg(not(feature = "tls"))]
        let contacts = self.contacts.clone();
        #[cfg(feature = "tls")]
        let contacts = match &probe {
            Some(probe) => probe.responsive(&self.contacts).await.map_err(|error| {
                ConnectError::Unreachable {
                    hosts: self.contacts.join(", "),
                    why: error.to_string(),
                }
            })?,
            None => self.contacts.clone(),
        };
        builder = builder
            .known_nodes(contacts)
            .host_filter(Arc::<Routes>::clone(&routes))
            .address_translator(Arc::<Routes>::clone(&routes))
            .fetch_schema_metadata(self.caches_tables)
            // `schema_change` waits instead.
            .auto_await_schema_agreement(false)
            .default_execution_profile_handle(handle.clone());
        if self.stays {
            builder = builder.cluster_metadata_refresh_interval(LOOK_INTERVAL);
        }
        if let Some(keyspace) = self.keyspace {
            builder = builder.use_keyspace(keyspace, true);
        }
        #[cfg(feature = "tls")]
        if let Some(probe) = probe {
            builder = builder.address_translator(Arc::new(probe));
        }
        let session = builder.build().await;
        let session = session.map_err(|error| ConnectError::new(&self.contacts, error))?;
        let contacted = routes.contacted(&session.get_cluster_state()).await;
        let first = contacted.iter().find(|node| node.is_connected());
        let mut to_proposer = None;
        if let Some(home) = &home {
            home.begin_at(first);
        } else if !self.policies.has_load_balancing() {
            let profile = profile.load_balancing_policy(Arc::new(Balancer::near(first)));
            handle.map_to_another_profile(profile.build());
            to_proposer = Some(Arc::new(Balancer::near(first).proposer_first()));
        }
        let level = AtomicU16::new(self.level.code());
        let forming_limit =
            if self.policies.has_retry() { Duration::ZERO } else { Session::FORMING_LIMIT };
        let session = Arc::new(session);
        Ok(Session {
            stalls: self.policies.stall_detector(&session).filter(|_| !self.stays),
            repeats_reads: !self.policies.has_retry(),
            theirs: session,
            home,
            routes,
            to_proposer,
            login,
            level,
            forming: Forming::new(forming_limit, self.log),
            remembered: StatementCache::default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_closed_port_is_unreachable() {
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let error = Session::builder().contact(free.to_string()).connect().await.unwrap_err();
        assert!(error.is_unreachable(), "{error:?}");
        let shown = error.to_string();
        assert!(shown.starts_with(&format!("cannot reach {free}: ")), "{shown}");
    }

    #[test]
    fn debug_output_shows_no_password() {
        let shown = format!("{:?}", Session::builder().user("alice", "hunter2"));
        assert!(shown.contains("alice") && !shown.contains("hunter2"), "{shown}");
    }

    #[tokio::test]
    async fn a_session_needs_a_contact() {
        assert_eq!(Session::builder().connect().await.unwrap_err(), ConnectError::NoContact);
    }
}
