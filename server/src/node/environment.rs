//! A node's external dependencies, which are all that differs between a process and a simulated
//! host.
//!
//! The same code assembles everything else. On a simulated host, all work runs as tasks on the
//! host's single runtime, so that the seed determines the order of events.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::future::BoxFuture;
use ring::StoreId;
use schema::MetadataChange;
use security::password::Cost;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::auth::Credentials;
use crate::backup::{Backups, DroppedTables, Restore};
use crate::clock::{Clock, Random, SystemClock};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::coord::BATCH_DOTS_MAX;
use crate::network::{Network, TcpNetwork};
use crate::register::MetadataCache;
use crate::replica::DiskPool;
use crate::store::commit::{CommitFailure, CommitLoop};
use crate::store::engine::Engine;
use crate::upkeep::reclaim::erase::Eraser;

/// Time, randomness, network, credentials and threads.
#[derive(Debug)]
pub struct Environment {
    /// The source of time.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub random: Random,
    /// Opens and accepts connections.
    pub network: Arc<dyn Network>,
    /// TLS and the cluster secret, if the node has one.
    pub credentials: Option<Arc<dyn Credentials>>,
    /// The threads that the node uses in addition to the runtime that it was started on.
    pub threads: Threads,
}

impl Environment {
    /// The operating system's environment, for a node that runs its bulk work on `upkeep`, and its
    /// expensive requests on `heavy`.
    pub fn system(config: &Config, upkeep: Handle, heavy: Handle) -> Self {
        let mut network = TcpNetwork::from_address(config.listen.address);
        // With seeds, a node that advertises a seed's address by mistake would split the cluster.
        if config.cluster.seeds.is_empty() {
            let advertised = SocketAddr::new(config.listen.advertised(), config.internode.port);
            network = network.reaching_itself(advertised, config.internode_bind());
        }
        Self {
            clock: Arc::new(SystemClock),
            random: Random::system(),
            network: Arc::new(network),
            credentials: None,
            threads: Threads::Own { upkeep, heavy },
        }
    }
}

/// The threads that a node uses in addition to the runtime that it was started on.
#[derive(Debug, Clone)]
pub enum Threads {
    /// The commit loop and gossip have a thread each, and the admin port is open. A store failure
    /// exits the process, and a damaged store stops the node.
    Own {
        /// The runtime that scans, compares and streams ring partitions, so that requests do not
        /// wait behind that work.
        upkeep: Handle,
        /// The runtime for expensive requests; see [`crate::heavy`].
        heavy: Handle,
    },
    /// No extra threads: everything runs as a task, and there is no admin port.
    None {
        /// The simulated latency of a group commit.
        pace: Pace,
        /// Operator commands, which replace the admin port.
        orders: Orders,
    },
}

impl Threads {
    /// How many dots of finished logged batches the coordinator remembers. In the simulation it
    /// forgets them at once, so that runs exercise the search for their actors.
    pub(super) fn batch_dots(&self) -> usize {
        if matches!(self, Self::Own { .. }) { BATCH_DOTS_MAX } else { 0 }
    }

    /// The fixed number of rows per commit of bulk work, in the simulation only. A simulated host
    /// has so few rows that only tiny pieces let a fault occur between two of them.
    pub(super) fn piece_rows(&self) -> Option<usize> {
        matches!(self, Self::None { .. }).then_some(3)
    }

    /// The pool for reads from a slow disk. A simulated read takes as long as a commit.
    pub(super) fn disk_pool(&self) -> DiskPool {
        let pool = DiskPool::new(Handle::current()).with_scans_on(self.heavy());
        let Self::None { pace, .. } = self.clone() else { return pool };
        pool.simulated(move || (pace.0)())
    }

    /// The cost of a password hash. The simulation has no thread for it, and guesses no passwords.
    pub(super) fn hash_cost(&self) -> Cost {
        if matches!(self, Self::Own { .. }) { Cost::Standard } else { Cost::Negligible }
    }

    /// The runtime for work on whole ring partitions.
    pub(super) fn upkeep(&self) -> Handle {
        match self {
            Self::Own { upkeep, .. } => upkeep.clone(),
            Self::None { .. } => Handle::current(),
        }
    }

    /// The runtime for expensive requests, if that is not the current one.
    pub(super) fn heavy(&self) -> Option<Handle> {
        match self {
            Self::Own { heavy, .. } => Some(heavy.clone()),
            Self::None { .. } => None,
        }
    }
}

/// The commands of operators. Each new value is executed once.
pub type Orders = watch::Receiver<Option<Order>>;

/// An operator's command.
#[derive(Debug, Clone)]
pub enum Order {
    /// Proposes a metadata change.
    Change(Box<MetadataChange>),
    /// Forces these stores to be the acceptors.
    Reform(Vec<StoreId>),
    /// Does what a request to the admin port would do.
    Call(AdminCall),
}

/// The services behind the admin port that a simulated operator uses.
#[derive(Clone)]
pub struct AdminServices {
    /// Has the refused metadata.
    pub cluster: Arc<Cluster>,
    /// Adopts it.
    pub metadata_cache: Arc<MetadataCache>,
    /// Reads dropped rows.
    pub dropped: Arc<DroppedTables>,
    /// Restores them.
    pub restore: Arc<Restore>,
    /// Executes the steps of backups.
    pub backups: Arc<Backups>,
    /// Begins erasures.
    pub eraser: Arc<Eraser>,
}

/// A function that runs on the node.
#[derive(Clone)]
pub struct AdminCall(Arc<dyn Fn(AdminServices) -> BoxFuture<'static, ()> + Send + Sync>);

impl AdminCall {
    /// Wraps a function.
    pub fn new(
        call: impl Fn(AdminServices) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(call))
    }

    pub(super) async fn run(self, services: AdminServices) {
        (self.0)(services).await;
    }
}

impl fmt::Debug for AdminCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AdminCall")
    }
}

/// The latency of a simulated disk, sampled once per group commit.
#[derive(Clone)]
pub struct Pace(Arc<dyn Fn() -> Duration + Send + Sync>);

impl Pace {
    /// Creates a latency that is sampled from `wait`.
    pub fn new(wait: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self(Arc::new(wait))
    }
}

impl fmt::Debug for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pace")
    }
}

/// The handle of the running commit loop.
pub(super) enum CommitLoopHandle {
    /// On a thread of its own.
    Thread(thread::JoinHandle<()>),
    /// As a task.
    Task(JoinHandle<Result<(), CommitFailure>>),
}

impl CommitLoopHandle {
    #[expect(clippy::disallowed_methods, reason = "the commit loop of a node without threads")]
    pub(super) fn start(
        commit_loop: CommitLoop,
        engine: Arc<dyn Engine>,
        threads: Threads,
    ) -> io::Result<Self> {
        match threads {
            Threads::Own { .. } => {
                let damage = engine.maintenance().watch_damage();
                let thread = commit_loop.spawn(move |failure| match failure {
                    // The node restarts.
                    CommitFailure::Log(error) if damage.borrow().is_some() => {
                        tracing::error!(%error, "the store no longer accepts writes");
                    }
                    // A stop fails a stalled commit, and the process is then exiting already.
                    _ if !engine.maintenance().stop() => {}
                    failure => {
                        tracing::error!(%failure, "the store failed: stopping the node at once");
                        std::process::exit(1);
                    }
                });
                Ok(Self::Thread(thread?))
            }
            Threads::None { pace, .. } => {
                let committing = commit_loop.run_paced(move || (pace.0)());
                Ok(Self::Task(tokio::spawn(committing)))
            }
        }
    }

    /// Waits until the store fails. With a commit thread this never returns, as the process exits.
    pub(super) async fn failed(&mut self) -> CommitFailure {
        match self {
            Self::Thread(_) => std::future::pending().await,
            Self::Task(task) => match task.await {
                Ok(Err(failure)) => failure,
                Ok(Ok(())) | Err(_) => CommitFailure::Panicked,
            },
        }
    }

    /// Waits until the commit loop has ended after a stop request.
    pub(super) async fn ended(self) {
        // The result is ignored, because only the end matters here.
        match self {
            Self::Thread(thread) => {
                let _ = tokio::task::spawn_blocking(move || thread.join()).await;
            }
            Self::Task(task) => {
                let _ = task.await;
            }
        }
    }
}
