//! Sessions: statement execution, paging and cluster metadata.

mod attempt_log;
mod batch;
mod builder;
mod forming;
mod schema_change;
mod send;

use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use scylla::client::session::Session as Theirs;
use scylla::cluster::{Node, metadata};
use scylla::deserialize::row::DeserializeRow;
use scylla::response::PagingState;
use scylla::response::query_result::QueryResult;
use scylla::routing::Token;
use scylla::statement::unprepared::Statement;
use types::Consistency;

use self::attempt_log::AttemptLog;
pub use self::builder::Builder;
use self::forming::Forming;
use self::send::Planned;
use crate::balancer::Balancer;
use crate::home::Home;
use crate::login::Login;
use crate::request::{What, serial, theirs};
use crate::retry::Retry;
use crate::routes::{Routes, advertised};
use crate::stalls::{Preference, Route, StallDetector};
use crate::stream::decode_page;
use crate::table::{StatementCache, short_name};
use crate::{
    Answer, Coordinator, ExecuteError, Prepared, Request, RowStream, Schema, Table, TableRef,
};

/// A session with a cluster. Any number of tasks may use it concurrently.
///
/// ```no_run
/// use starling_driver::Session;
///
/// async fn example() -> Result<(), Box<dyn std::error::Error>> {
///     let session = Session::builder().contact("127.0.0.1").connect().await?;
///     let answer = session.execute("SELECT owner, age FROM app.pets").await?;
///     for row in &answer.rows {
///         println!("{:?} is {:?}", row.find("owner")?, row.find("age")?);
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug)]
pub struct Session {
    theirs: Arc<Theirs>,
    /// `None` if the application has chosen the coordinators.
    stalls: Option<StallDetector>,
    /// False if the application has its own retry policy.
    repeats_reads: bool,
    /// The sticky coordinator policy, if enabled.
    home: Option<Arc<Home>>,
    routes: Arc<Routes>,
    /// The policy for conditional statements, unless the application has chosen the coordinators.
    to_proposer: Option<Arc<Balancer>>,
    login: Option<Arc<Login>>,
    /// The protocol code of the default consistency level.
    level: AtomicU16,
    forming: Forming,
    /// Cached statements for typed rows.
    remembered: StatementCache,
}

impl Session {
    /// Returns a builder for a new session.
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// Executes a statement and fetches all its rows. Use [`Session::pages`] to fetch one page at a
    /// time.
    ///
    /// Statement text is sent unprepared and must not have bind markers. A prepared statement is
    /// sent with its values. `USE` changes the keyspace of the whole session.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let answer = session.execute("SELECT owner, age FROM app.pets").await?;
    ///     println!("{} rows", answer.rows.len());
    ///     Ok(())
    /// }
    /// ```
    pub async fn execute(&self, request: impl Into<Request>) -> Result<Answer, ExecuteError> {
        let mut pages = self.pages(request);
        let mut answer = pages.fetch().await?;
        while let Some(page) = pages.next().await? {
            answer.append(page);
        }
        Ok(answer)
    }

    /// Executes a statement and returns its rows page by page.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let mut pages = session.pages("SELECT owner, age FROM app.pets");
    ///     while let Some(page) = pages.next().await? {
    ///         println!("{} rows", page.rows.len());
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn pages(&self, request: impl Into<Request>) -> Pages<'_> {
        let request = request.into();
        let level = request.level.unwrap_or_else(|| self.consistency());
        let asked = Arc::new(AttemptLog::new(request.is_write()));
        let mut statement = match request.what {
            What::Text(text) => {
                let mut statement = Statement::new(text);
                statement.set_page_size(request.page_rows.get().into());
                statement.set_consistency(theirs(level));
                statement.set_is_idempotent(request.is_idempotent);
                statement.set_tracing(request.is_traced);
                statement.set_serial_consistency(request.serial.and_then(serial));
                statement.set_history_listener(Arc::<AttemptLog>::clone(&asked));
                if request.is_conditional {
                    statement.set_retry_policy(Some(Arc::new(Retry)));
                }
                Planned::Text(statement)
            }
            What::Prepared(mut statement, values) => {
                statement.set_page_size(request.page_rows.get().into());
                statement.set_consistency(theirs(level));
                statement.set_is_idempotent(request.is_idempotent);
                statement.set_tracing(request.is_traced);
                statement.set_serial_consistency(request.serial.and_then(serial));
                statement.set_history_listener(Arc::<AttemptLog>::clone(&asked));
                if request.is_routed
                    && let Some(policy) = self.replica_policy(level)
                {
                    statement.set_load_balancing_policy(Some(policy));
                }
                if request.is_conditional {
                    statement.set_retry_policy(Some(Arc::new(Retry)));
                    if let Some(policy) = self.to_proposer.clone() {
                        statement.set_load_balancing_policy(Some(policy));
                    }
                }
                Planned::Prepared(statement, values)
            }
        };
        let preference = if request.is_conditional || serial(level).is_some() {
            Preference::Proposer
        } else {
            request.coordinator.map_or(Preference::Sound, Preference::Host)
        };
        let route = self.stalls.as_ref().map(|stalls| statement.route(stalls, preference));
        let forming_limit = request.forming_limit;
        let place = Some(PagingState::start());
        Pages { session: self, statement, route, asked, forming_limit, place }
    }

    /// Returns the policy of a [routed](Prepared::routed) statement, unless it is the session's.
    fn replica_policy(&self, level: Consistency) -> Option<Arc<Balancer>> {
        match &self.home {
            Some(home) => Some(home.balancer()),
            // Only the session's policy knows which data center is local.
            None if level.is_local() => None,
            None => Some(Arc::default()),
        }
    }

    /// Executes a statement and returns its rows as a stream of Rust values. `T` is a tuple with
    /// one value per column, or a type that derives
    /// [`DeserializeRow`](macro@crate::DeserializeRow). Each sibling is a row of its own.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let read = session.prepare("SELECT name, age FROM app.pets WHERE owner = ?").await?;
    ///     let pets: Vec<(String, i32)> =
    ///         session.rows(read.bind_values(("alice",))?).all().await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn rows<T>(&self, request: impl Into<Request>) -> RowStream<'_, T, ExecuteError>
    where
        T: for<'frame, 'metadata> DeserializeRow<'frame, 'metadata> + Send + 'static,
    {
        let mismatch = |why| ExecuteError::RowType { type_name: short_name::<T>(), why };
        RowStream::paged(self.pages(request), move |page| decode_page(page?).map_err(mismatch))
    }

    /// Returns the session of the `scylla` crate that this session wraps, so that an application
    /// needs only one set of connections.
    ///
    /// Its statements use the consistency level that the session was built with.
    /// [`Session::set_consistency`] does not change that level.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let insert = "INSERT INTO app.pets (owner, age) VALUES (?, ?)";
    ///     session.scylla().query_unpaged(insert, ("alice", 7)).await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn scylla(&self) -> &Theirs {
        &self.theirs
    }

    /// Prepares a statement, so that the nodes parse it once and can execute it with different
    /// values.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let read = session.prepare("SELECT age FROM app.pets WHERE owner = ?").await?;
    ///     let answer = session.execute(read.bind_values(("alice",))?).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn prepare(&self, text: &str) -> Result<Prepared, ExecuteError> {
        let prepared = self.theirs.prepare(text).await;
        prepared.map(Prepared::new).map_err(|error| ExecuteError::preparation(None, error))
    }

    /// Returns the default consistency level.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) {
    ///     println!("reads and writes wait for {}", session.consistency());
    /// }
    /// ```
    pub fn consistency(&self) -> Consistency {
        let code = self.level.load(Ordering::Relaxed);
        Consistency::from_code(code).expect("only valid level codes are stored")
    }

    /// Sets the default consistency level.
    ///
    /// ```no_run
    /// use starling_driver::{Consistency, Session};
    ///
    /// async fn example(session: &Session) {
    ///     session.set_consistency(Consistency::One);
    ///     assert_eq!(session.consistency(), Consistency::One);
    /// }
    /// ```
    pub fn set_consistency(&self, level: Consistency) {
        self.level.store(level.code(), Ordering::Relaxed);
    }

    /// Returns the keyspace used for unqualified table names.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     session.execute("USE shop").await?;
    ///     assert_eq!(session.keyspace().as_deref(), Some("shop"));
    ///     Ok(())
    /// }
    /// ```
    pub fn keyspace(&self) -> Option<String> {
        self.theirs.get_keyspace().map(|name| name.to_string())
    }

    /// Returns a table's primary key from the cached schema. Returns `None` if the session does not
    /// know the table (yet), or if a key column has an unsupported type.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) {
    ///     match session.table_key("shop", "carts") {
    ///         Some(table) => println!("{} columns name a row", table.primary_key().count()),
    ///         None => println!("there is no shop.carts"),
    ///     }
    /// }
    /// ```
    pub fn table_key(&self, keyspace: &str, table: &str) -> Option<Table> {
        self.with_table(keyspace, table, Table::new)?
    }

    /// Returns a handle to a siblings table or a merge table, whose rows are read and written as
    /// Rust values. The name uses CQL syntax, with an optional keyspace: `shop.carts`,
    /// `"Shop".carts`, `carts`.
    ///
    /// ```no_run
    /// use starling_driver::{DeserializeRow, SerializeRow, Session, TableError};
    ///
    /// #[derive(DeserializeRow, SerializeRow)]
    /// #[scylla(crate = starling_driver::scylla)]
    /// struct Profile {
    ///     name: String,
    /// }
    ///
    /// async fn example(session: &Session) -> Result<(), TableError> {
    ///     let alice = session.table("shop.profiles").key(("alice",));
    ///     let versions = alice.read::<Profile>().await?;
    ///     alice.write(&Profile { name: "Alice".to_owned() }, versions.context()).await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn table(&self, name: impl Into<String>) -> TableRef<'_> {
        TableRef::new(self, name.into(), None)
    }

    /// Calls `read` with the cached metadata of a table.
    pub(crate) fn with_table<T>(
        &self,
        keyspace: &str,
        table: &str,
        read: impl FnOnce(&metadata::Table) -> T,
    ) -> Option<T> {
        let state = self.theirs.get_cluster_state();
        Some(read(state.get_keyspace(keyspace)?.tables.get(table)?))
    }

    pub(crate) fn knows_table(&self, keyspace: &str, table: &str) -> bool {
        self.with_table(keyspace, table, |_| ()).is_some()
    }

    pub(crate) fn remembered(&self) -> &StatementCache {
        &self.remembered
    }

    /// Executes a single-row statement, whose versions fit on one page. Returns the raw result for
    /// typed deserialization.
    pub(crate) async fn ask(&self, request: Request) -> Result<QueryResult, ExecuteError> {
        self.pages(request).fetch_raw().await
    }

    /// Returns the cached schema. It includes this session's schema changes as soon as they return.
    /// Changes by other clients appear within a minute, or within seconds with [`Builder::stay`].
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) {
    ///     if !session.schema().keyspaces.contains_key("shop") {
    ///         println!("there is no keyspace shop");
    ///     }
    /// }
    /// ```
    pub fn schema(&self) -> Schema {
        Schema::new(&self.theirs.get_cluster_state())
    }

    /// Returns the replicas of a token in preference order, or an empty list if the keyspace does
    /// not exist.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session, token: i64) {
    ///     for node in session.replicas("shop", token) {
    ///         println!("{node}");
    ///     }
    /// }
    /// ```
    pub fn replicas(&self, keyspace: &str, token: i64) -> Vec<SocketAddr> {
        let state = self.theirs.get_cluster_state();
        if state.get_keyspace(keyspace).is_none() {
            // Otherwise `scylla` would return one node, as if the replication factor were 1.
            return Vec::new();
        }
        // The table name matters only for per-table placement. Starling places by keyspace.
        let replicas = state.get_token_endpoints(keyspace, "", Token::new(token));
        replicas.iter().map(|(node, _)| advertised(node)).collect()
    }

    /// Reloads the schema and the member list. The session also does this periodically and after
    /// each of its own schema changes.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     // Another client has just created the table.
    ///     session.refresh().await?;
    ///     assert!(session.table_key("shop", "carts").is_some());
    ///     Ok(())
    /// }
    /// ```
    pub async fn refresh(&self) -> Result<(), ExecuteError> {
        let refreshed = self.theirs.refresh_metadata().await;
        refreshed.map_err(|error| ExecuteError::NotConnected { why: error.to_string() })
    }

    /// Returns the current coordinator of a session built with [`Builder::stay`].
    ///
    /// ```no_run
    /// use starling_driver::{ConnectError, Session};
    ///
    /// async fn example() -> Result<(), ConnectError> {
    ///     let session = Session::builder().contact("127.0.0.1").stay().connect().await?;
    ///     if let Some(node) = session.home() {
    ///         println!("{} answers", node.address);
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn home(&self) -> Option<Coordinator> {
        let cluster = self.theirs.get_cluster_state();
        let node = self.home.as_ref()?.member(&cluster)?;
        Some(Coordinator { host: node.host_id, address: self.routes.dialed(node) })
    }

    /// Returns the nodes behind the contact points, in their order.
    ///
    /// ```no_run
    /// async fn example(session: &starling_driver::Session) -> Option<String> {
    ///     session.contacted().await.first()?.datacenter.clone()
    /// }
    /// ```
    pub async fn contacted(&self) -> Vec<Arc<Node>> {
        self.routes.contacted(&self.theirs.get_cluster_state()).await
    }

    /// Returns the role that the session is logged in as. Returns `None` if no node has asked for a
    /// password, as in an open cluster or after a login by certificate.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) {
    ///     println!("connected as {}", session.user().unwrap_or("anonymous"));
    /// }
    /// ```
    pub fn user(&self) -> Option<&str> {
        self.login.as_ref()?.used_name()
    }

    /// The name of the cluster.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) {
    ///     println!("connected to {}", session.cluster_name());
    /// }
    /// ```
    pub fn cluster_name(&self) -> String {
        self.theirs.get_cluster_state().cluster_name().to_owned()
    }
}

/// The result of a statement, fetched page by page.
///
/// ```no_run
/// use starling_driver::{ExecuteError, Session};
///
/// async fn example(session: &Session) -> Result<(), ExecuteError> {
///     let mut pages = session.pages("SELECT owner, age FROM app.pets");
///     while let Some(page) = pages.next().await? {
///         page.rows.iter().for_each(|row| println!("{:?}", row.find("owner")));
///     }
///     Ok(())
/// }
/// ```
pub struct Pages<'a> {
    session: &'a Session,
    statement: Planned,
    route: Option<Arc<Route>>,
    asked: Arc<AttemptLog>,
    forming_limit: Option<Duration>,
    /// The paging state of the next page, or `None` after the last page.
    place: Option<PagingState>,
}

impl Pages<'_> {
    /// Whether there is, or may be, another page.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let mut pages = session.pages("SELECT owner, age FROM app.pets");
    ///     let first = pages.next().await?;
    ///     if pages.has_more() {
    ///         println!("--- more ---");
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn has_more(&self) -> bool {
        self.place.is_some()
    }

    /// Returns the server's paging state, which says where the next page begins. Returns `None`
    /// before the first page and after the last.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<Option<Vec<u8>>, ExecuteError> {
    ///     let mut pages = session.pages("SELECT owner, age FROM app.pets");
    ///     pages.next().await?;
    ///     Ok(pages.paging_state().map(<[u8]>::to_vec))
    /// }
    /// ```
    pub fn paging_state(&self) -> Option<&[u8]> {
        self.place.as_ref()?.as_bytes_slice().map(|bytes| &**bytes)
    }

    /// Continues at the [paging state](Self::paging_state) of an earlier execution of the same
    /// statement with the same values.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session, state: &[u8]) -> Result<(), ExecuteError> {
    ///     let mut pages = session.pages("SELECT owner, age FROM app.pets");
    ///     pages.resume_at(state);
    ///     let second = pages.next().await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn resume_at(&mut self, paging_state: &[u8]) {
        self.place = Some(PagingState::new_from_raw_bytes(paging_state));
    }

    /// Fetches the next page, or returns `None` after the last one. The first call executes the
    /// statement.
    ///
    /// After an error, the next call retries the same page.
    pub async fn next(&mut self) -> Result<Option<Answer>, ExecuteError> {
        if self.place.is_none() { Ok(None) } else { self.fetch().await.map(Some) }
    }

    async fn fetch(&mut self) -> Result<Answer, ExecuteError> {
        Answer::read(self.fetch_raw().await?)
    }

    pub(crate) async fn fetch_raw(&mut self) -> Result<QueryResult, ExecuteError> {
        let place = self.place.clone().unwrap_or_else(PagingState::start);
        let mut forming = self.session.forming_wait(self.forming_limit);
        let (answer, next) = loop {
            let answered = self.statement.send(self.session, self.route.as_deref(), &place).await;
            match answered.map_err(|error| self.asked.explain(error)) {
                Err(error) if forming.allows_retry(&error) => {}
                outcome => break outcome?,
            }
            forming.pause().await;
        };
        self.place = match next.into_paging_control_flow() {
            ControlFlow::Continue(place) => Some(place),
            ControlFlow::Break(()) => None,
        };
        Ok(answer)
    }
}
