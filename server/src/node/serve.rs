//! Starts and stops a node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout, timeout_at};

use super::auth_parts::credentials;
use super::client_port::{ClientPort, Initializer};
use super::environment::{AdminServices, CommitLoopHandle, Environment, Order, Orders, Threads};
use super::files::Files;
use super::jobs::Jobs;
use super::machine::{node_name, size_store};
use super::parts::{NodeParts, advertised, block_cache_bytes};
use crate::auth::{PendingConnections, Security};
use crate::clock::{Clock, Random};
use crate::config::{Config, StoreSizes};
use crate::faults::plant;
use crate::front::Front;
use crate::membership::clock_probes;
use crate::membership::gossip::{self, GossipOptions, Heartbeat, INBOX_MAX, PeerAhead};
use crate::membership::{DirectoryRefused, keep_peer_mark, notary};
use crate::network::{Cuts, ListenSocket, Purpose};
use crate::peer::{Handshake, Listener};
use crate::register::{MetadataCache, ProposalQueue, Proposals};
use crate::store::engine::Engine;
use crate::store::rocks::RocksOptions;
use crate::store::{self, OpenStore};
use crate::upkeep::moves::Clients;
use crate::upkeep::reclaim::dropped_rows::DroppedRows;
use crate::{admin, upkeep};

/// How long a stopping node waits for its in-flight requests.
const DRAIN_MAX: Duration = Duration::from_secs(6);

/// How long it then waits for peers to read its queued requests. This counts towards `DRAIN_MAX`.
const FLUSH_MAX: Duration = Duration::from_secs(2);

/// How long the store may then take to stop. The total stays below the ten seconds that process
/// supervisors allow.
const STORE_STOP_MAX: Duration = Duration::from_secs(3);

/// The timeout for a metadata change that an operator requests.
const ORDER_MAX: Duration = Duration::from_secs(10);

/// The most connections without a login on the internode port, and on the admin port. It is far
/// below the limit of internode connections, so strangers are evicted before they fill that.
const PENDING_MAX: u32 = 1_024;

/// Why a node has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// It was asked to stop.
    Stopped,
    /// It has left the cluster, and other nodes have all its rows.
    Left,
    /// Its store is damaged, and the process must restart. The next start salvages the readable
    /// data.
    Damaged,
}

/// Runs a node until `stop` completes, then finishes the in-flight requests and returns. Returns
/// immediately if the store is found damaged. If `leave` completes, the node first tries to leave
/// the cluster within `node.leave_on_stop`.
///
/// `version` names the release and the commit of this build. `upkeep` is the runtime for repair,
/// streaming and purging, and `heavy` that for expensive requests. Only the nodes of a playground
/// have `cuts`. With an `initializer`, the CQL port opens only after that has succeeded.
///
/// # Errors
/// The configuration, the data directory or a port prevents the start, or a background job ends.
pub async fn run(
    mut config: Config,
    version: &'static str,
    [upkeep, heavy]: [Handle; 2],
    cuts: Option<Cuts>,
    initializer: Option<Initializer>,
    stop: impl Future<Output = ()>,
    leave: impl Future<Output = ()>,
) -> anyhow::Result<Ended> {
    let mut environment = Environment::system(&config, upkeep, heavy);
    if let Some(cuts) = cuts {
        environment.network = cuts.apply_to(environment.network);
    }
    #[cfg(feature = "faults")]
    if let Some(file) = config.testing.clock_file.clone() {
        environment.clock = Arc::new(crate::clock::SkippingClock::new(file));
    }
    environment.credentials = credentials(&config, &environment.clock)?;
    super::clone::check_start(&config, None).await?;
    let files = Files::take(&mut config);
    let sizes = size_store(&mut config);
    let stop = stop.shared();
    let opened = tokio::select! {
        biased;
        opened = open(&config, sizes, files, environment.random.clone()) => opened?,
        // A salvage can take hours. The next start repeats it, as after a crash.
        () = stop.clone().then(|()| sleep(DRAIN_MAX)) => {
            tracing::warn!("the store is still being opened: exiting without waiting for it");
            return Ok(Ended::Stopped);
        }
    };
    let Some(opened) = opened else { return Ok(restart()) };
    let engine = Arc::clone(&opened.engine);
    super::clone::check_start(&config, Some(engine.as_ref())).await?;
    let damage = engine.maintenance().watch_damage();
    let ended = serve(config, version, opened, environment, initializer, stop, leave).await;
    engine.maintenance().stop();
    // Damage may be detected before `serve` watches for it. It is the cause of any later error.
    match ended {
        Err(_) if damage.borrow().is_some() => Ok(restart()),
        ended => ended,
    }
}

fn restart() -> Ended {
    tracing::warn!("the store may be damaged: restarting to check it and recover readable rows");
    Ended::Damaged
}

/// Runs a node on an open store, with the time, randomness and network of `environment`, which is
/// that of a process or of a simulated host.
///
/// # Errors
/// As [`run`], and also if the store is found damaged. With [`Threads::None`], a store failure is
/// returned as an error instead of exiting the process.
pub async fn run_on(
    config: Config,
    version: &'static str,
    opened: OpenStore,
    environment: Environment,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    serve(config, version, opened, environment, None, stop, std::future::pending()).await.map(drop)
}

async fn serve(
    config: Config,
    version: &'static str,
    opened: OpenStore,
    environment: Environment,
    initializer: Option<Initializer>,
    stop: impl Future<Output = ()>,
    leave: impl Future<Output = ()>,
) -> anyhow::Result<Ended> {
    let listeners = Listeners::bind(&config, &environment, initializer).await?;
    let threads = environment.threads.clone();
    let (parts, queued, commit_loop) = NodeParts::new(config, version, opened, environment)?;
    let mut committing = CommitLoopHandle::start(commit_loop, Arc::clone(&parts.engine), threads)?;
    parts.metadata_cache.load(&parts.engine).context("cannot read the metadata on disk")?;
    let mark = parts.membership().check_mark().await;
    if let Err(refusal) =
        mark.and(Security::check_start(parts.auth.security.as_deref(), &parts.cluster))
    {
        parts.commits.stop();
        committing.ended().await;
        return Err(refusal);
    }
    let store_identity = parts.commits.store_identity();
    tracing::info!(
        host = %store_identity.host, store = %store_identity.store, origin = ?store_identity.origin,
        epoch = parts.cluster.epoch(), version, "started"
    );
    parts.anti_entropy.resume();
    let front = parts.front();
    let (refuse, refused) = oneshot::channel();
    let mut jobs = parts.start(&front, queued, listeners, refuse)?;
    let refused = async {
        tokio::select! {
            biased;
            too_old = parts.witness.refused() => anyhow::Error::from(too_old),
            Ok(refusal) = refused => refusal.into(),
        }
    };
    let departure = parts.departure();
    let outcome = tokio::select! {
        biased;
        () = stop => Ok(Ended::Stopped),
        () = parts.gone.left.notified() => Ok(Ended::Left),
        () = parts.gone.given_up.notified() => Ok(Ended::Stopped),
        ended = departure.begin_when(leave) => Ok(ended),
        failure = committing.failed() => return Err(failure.into()),
        reason = damaged(parts.engine.as_ref()) => bail!("the store is damaged: {reason}"),
        refusal = refused => {
            // Draining would serve more of the old rows.
            drop(jobs);
            parts.commits.stop();
            _ = timeout(STORE_STOP_MAX, committing.ended()).await;
            return Err(refusal);
        }
        ended = jobs.ended() => Err(ended),
    };
    if matches!(outcome, Ok(Ended::Left)) {
        parts.proposals.hand_over().await;
    }
    match &outcome {
        Ok(_) => tracing::info!("stopping"),
        Err(ended) => tracing::error!(%ended, "stopping"),
    }
    let deadline = parts.clock.now() + DRAIN_MAX;
    let _watchdog = matches!(parts.threads, Threads::Own { .. })
        .then(|| stop_engine_after(DRAIN_MAX + STORE_STOP_MAX, Arc::clone(&parts.engine)));
    let deposit = notary::deposit(&parts.peers, &parts.commits, &parts.random);
    futures::future::join(front.drain(DRAIN_MAX), deposit).await;
    parts.peers.pool.flush(deadline.min(parts.clock.now() + FLUSH_MAX)).await;
    // A job that is inside a call of the engine ends only after that call.
    _ = timeout_at(deadline, jobs.stop()).await;
    let stop_store = async {
        // Without this, the stored places are only some seconds older.
        _ = parts.witness.save().await;
        parts.coordinator.logged_batches().save_actors().await;
        parts.replica.drain_prefetches().await;
        parts.anti_entropy.save_trust().await;
        parts.commits.stop();
        committing.ended().await;
    };
    if timeout(STORE_STOP_MAX, stop_store).await.is_err() {
        tracing::warn!("the store did not stop in time: exiting without waiting for it");
    }
    Ok(outcome?)
}

/// Stops the engine after `limit`, or when the result is dropped. This needs a thread, because no
/// timeout interrupts a call that waits for a compaction, such as a stalled commit.
fn stop_engine_after(limit: Duration, engine: Arc<dyn Engine>) -> std::sync::mpsc::Sender<()> {
    let (guard, dropped) = std::sync::mpsc::channel();
    tokio::task::spawn_blocking(move || {
        _ = dropped.recv_timeout(limit);
        engine.maintenance().stop();
    });
    guard
}

impl Clients for Front {
    fn dismiss(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.dismiss(DRAIN_MAX))
    }

    fn admit(&self) {
        self.admit();
    }
}

/// Waits until the store is found damaged.
async fn damaged(engine: &dyn Engine) -> String {
    let mut damage = engine.maintenance().watch_damage();
    let found = damage.wait_for(Option::is_some).await.map(|reason| reason.clone());
    match found {
        Ok(reason) => reason.unwrap_or_default(),
        Err(_) => std::future::pending().await, // No damage can be reported any more.
    }
}

/// Opens the store. Returns `None` if it is damaged and must be salvaged by a restart.
async fn open(
    config: &Config,
    sizes: StoreSizes,
    files: Files,
    random: Random,
) -> anyhow::Result<Option<OpenStore>> {
    let path = config.node.data_dir.clone();
    let options = RocksOptions {
        cache_bytes: block_cache_bytes(sizes.cache.as_len()),
        memtable_bytes: sizes.memtables.as_len(),
        log_bytes_max: sizes.wal.bytes(),
        background_jobs: sizes.background_jobs,
        reserve_bytes: config.store.reserve_bytes.bytes(),
        // Deletes and the register may use three quarters of the reserve. The rest stays free.
        floor_bytes: config.store.reserve_bytes.bytes() / 4,
        open_files_max: files.tables,
        packs: config.store.pack,
        discards_undecodable: config.store.discard_undecodable,
        faults: config.faults(),
    };
    let fresh = move || random.next_u128();
    #[cfg(feature = "faults")]
    let fresh = {
        // A new store draws its host id first.
        let is_new = !path.join(store::identity::NAME).exists();
        let mut host = if is_new { config.testing.host_id } else { None };
        move || host.take().map_or_else(&fresh, |host| host.as_u128())
    };
    let open = move || store::open(&path, &options, &mut { fresh });
    let opened = match tokio::task::spawn_blocking(open).await? {
        Err(error @ store::OpenError::Damaged { .. }) => {
            tracing::error!(%error, "the store cannot be opened");
            return Ok(None);
        }
        opened => opened,
    };
    let opened = opened.with_context(|| format!("cannot open {}", config.node.data_dir.display()));
    opened.map(Some)
}

/// The listening sockets of a node.
struct Listeners {
    cql: ClientPort,
    internode: Listener,
    /// `None` in the simulation.
    admin: Option<Box<dyn ListenSocket>>,
}

impl Listeners {
    async fn bind(
        config: &Config,
        environment: &Environment,
        initializer: Option<Initializer>,
    ) -> anyhow::Result<Self> {
        let bound = |address: SocketAddr| move || format!("cannot listen on {address}");
        let internode = config.internode_bind();
        let frame_bytes_max = config.internode.frame_bytes_max.as_len();
        let network = environment.network.as_ref();
        let cql_network = Arc::clone(&environment.network);
        let cql = ClientPort::bind(cql_network, config.cql_bind(), initializer).await;
        let peers = Listener::bind(network, internode, frame_bytes_max).await;
        let admin = match environment.threads {
            Threads::Own { .. } => {
                let port = network.listen(config.admin_bind(), Purpose::Clients).await;
                Some(port.with_context(bound(config.admin_bind()))?)
            }
            Threads::None { .. } => None,
        };
        Ok(Self { cql: cql?, internode: peers.with_context(bound(internode))?, admin })
    }
}

impl NodeParts {
    /// Starts all listeners and background jobs.
    fn start(
        &self,
        front: &Arc<Front>,
        queued: ProposalQueue,
        listeners: Listeners,
        refuse: oneshot::Sender<DirectoryRefused>,
    ) -> anyhow::Result<Jobs> {
        self.cluster.set_initializing(listeners.cql.is_temporary());
        let mut jobs = Jobs::default();
        self.detect_pauses(&mut jobs)?;
        let (heartbeats, inbox) = mpsc::channel(INBOX_MAX);
        let (ahead, announced_ahead) = watch::channel(None);
        let local: Arc<dyn Handshake> = self.introduction.clone();
        let backups = self.backups();
        let handler = self.handler(heartbeats, &backups, front);
        let counters = Arc::clone(self.peers.pool.counters());
        let bulk = self.threads.upkeep();
        let pending_max = (self.config.cql.pending_max / 2).min(PENDING_MAX);
        let pending = |port| PendingConnections::up_to(pending_max, port, self.auth.audit.clone());
        let internode = listeners.internode.with_runtimes(bulk.clone(), self.threads.heavy());
        let internode =
            internode.with_pending(self.auth.security.is_some().then(|| pending("internode")));
        self.auth.start(&mut jobs, &self.config, &self.threads);
        jobs.start("internode", internode.serve(local, handler, counters));
        let proposals = Arc::clone(&self.proposals);
        jobs.start("proposals", async move { proposals.work(queued).await });
        let membership = self.membership();
        jobs.start("membership", async move { _ = refuse.send(membership.run().await) });
        let mark = Arc::clone(&self.peer_mark);
        let peer_mark = keep_peer_mark(Arc::clone(&self.cluster), self.commits.clone(), mark);
        jobs.start_on(&bulk, "peer mark", peer_mark);
        let (witness, peers) = (Arc::clone(&self.witness), self.peers.clone());
        jobs.start("witness", async move { witness.run(&peers).await });
        let write_clock = Arc::clone(&self.write_clock);
        let (commits, cluster) = (self.commits.clone(), Arc::clone(&self.cluster));
        jobs.start("clock bound", upkeep::clock_bound::keep(write_clock, commits, cluster));
        let keep = self.config.store.keep_dropped;
        let dropped_rows = DroppedRows { node: self.job_context.clone(), keep };
        jobs.start_on(&bulk, "dropped rows", dropped_rows.run_as_member(Arc::clone(&self.phase)));
        let handoff = self.handoff();
        jobs.start("handoff", async move { handoff.run().await });
        let coordinator = Arc::clone(&self.coordinator);
        let age_max = self.config.gc.age / 2;
        jobs.start("logged batches", async move {
            coordinator.logged_batches().run_replay(age_max).await;
        });
        jobs.start("disk health", upkeep::disk_health::watch(self.job_context.clone()));
        jobs.start("paxos", Arc::clone(&self.serial).run());
        let reclaimer = Arc::clone(&self.reclaimer);
        jobs.start_on(&bulk, "purge", async move { reclaimer.run().await });
        let (peers, proposals) = (self.peers.clone(), Arc::clone(&self.proposals));
        jobs.start("waits", upkeep::waits::keep(peers, proposals, self.config.gc.clone()));
        jobs.start_on(&bulk, "daily pass", self.pass().run());
        let eraser = self.eraser(front);
        let erasures = Arc::clone(&eraser);
        jobs.start_on(&bulk, "erase", async move { erasures.run().await });
        let rewriter = Arc::clone(&self.rewriter);
        jobs.start_on(&bulk, "rewrite", async move { rewriter.run().await });
        let receipt_age = self.config.counters.receipt_age;
        let receipts = upkeep::reclaim::receipts::run(self.job_context.clone(), receipt_age);
        jobs.start_on(&bulk, "receipts", receipts);
        jobs.start_on(&bulk, "change logs", self.log_retention().run());
        jobs.start_on(&bulk, "indexes", self.index_worker().run());
        let moves = self.moves(front);
        jobs.start_on(&bulk, "moves", async move { moves.run().await });
        let anti_entropy = Arc::clone(&self.anti_entropy);
        jobs.start_on(&bulk, "anti-entropy", async move { anti_entropy.run().await });
        jobs.start("metadata", follow(Arc::clone(&self.metadata_cache), announced_ahead));
        if let Threads::Own { .. } = self.threads {
            self.keep_files(&mut jobs);
        }
        if let Threads::None { orders, .. } = &self.threads {
            let (proposals, clock) = (Arc::clone(&self.proposals), Arc::clone(&self.clock));
            let services = AdminServices {
                cluster: Arc::clone(&self.cluster),
                metadata_cache: Arc::clone(&self.metadata_cache),
                dropped: Arc::clone(&self.dropped),
                restore: Arc::new(self.restore()),
                backups: Arc::clone(&backups),
                eraser: Arc::clone(&eraser),
            };
            jobs.start("orders", execute(proposals, services, clock, orders.clone()));
        }
        let sessions = Arc::clone(&backups);
        jobs.start("backup timeouts", async move { sessions.expire_sessions().await });
        if let Some(port) = listeners.admin {
            let exports = Arc::clone(&backups);
            jobs.start("backup exports", async move { exports.expire_exports().await });
            let admin = self.admin(front, backups, eraser);
            let console = admin::Console::new(&admin, self.config.admin_bind().port());
            jobs.start("console samples", console.clone().keep_samples());
            let address = advertised(&self.config, self.config.internode.port).to_string();
            jobs.start("observer", admin::observe(admin.clone(), address, node_name(&self.config)));
            jobs.start("admin port", admin::serve(port, admin, console, pending("admin")));
        }
        let time = Arc::clone(&front.time);
        jobs.start("shared time", upkeep::shared_time::keep(self.peers.clone(), time));
        jobs.start("request statistics", Arc::clone(front).keep_samples());
        self.serve_clients(&mut jobs, Arc::clone(front), listeners.cql);
        self.gossip(&mut jobs, inbox, ahead)?;
        Ok(jobs)
    }

    /// Starts the jobs that only a store with files needs.
    fn keep_files(&self, jobs: &mut Jobs) {
        let home = self.config.node.data_dir.clone();
        jobs.start("disk room", upkeep::reclaim::disk_room::keep(Arc::clone(&self.engine), home));
        let (replica, clock) = (Arc::clone(&self.replica), Arc::clone(&self.clock));
        jobs.start("compaction", upkeep::reclaim::compaction::run(replica, clock));
        let (engine, clock) = (Arc::clone(&self.engine), Arc::clone(&self.clock));
        jobs.start("small tables", upkeep::reclaim::small_tables::join(engine, clock));
        if self.config.store.pack {
            let cluster = Arc::clone(&self.cluster);
            let engine = Arc::clone(&self.engine);
            jobs.start("packing", upkeep::packing::run(cluster, self.commits.clone(), engine));
        }
    }

    /// Starts the heartbeat whose gaps show a pause. Its thread ends with the node.
    fn detect_pauses(&self, jobs: &mut Jobs) -> std::io::Result<()> {
        plant!(self.config.faults(), IgnorePause, return Ok(()));
        let detector = Arc::downgrade(&self.introduction.pauses);
        let intervals = std::iter::from_fn(move || Some(detector.upgrade()?.beat()));
        match self.threads {
            Threads::Own { .. } => {
                let thread = std::thread::Builder::new().name("pauses".to_owned());
                thread.spawn(move || intervals.for_each(std::thread::sleep))?;
            }
            Threads::None { .. } => jobs.start("pauses", async move {
                for interval in intervals {
                    sleep(interval).await;
                }
            }),
        }
        Ok(())
    }

    /// Starts gossip. Its thread has no state on disk, so it simply ends with the process.
    fn gossip(
        &self,
        jobs: &mut Jobs,
        inbox: mpsc::Receiver<Heartbeat>,
        ahead: watch::Sender<Option<PeerAhead>>,
    ) -> anyhow::Result<()> {
        let options = GossipOptions {
            cluster_name: self.config.cluster.name.clone(),
            host: self.cluster.me(),
            generation: self.clock.wall_us().cast_unsigned(),
            address: advertised(&self.config, self.config.internode.port),
            interval: self.config.gossip.interval,
            phi: self.config.gossip.phi,
        };
        let (peers, witness) = (self.peers.clone(), Arc::clone(&self.witness));
        let gossiping = gossip::run(options, peers, witness, self.phase.clone(), inbox, ahead);
        let probing = clock_probes::run(self.peers.clone(), self.introduction.skews.clone());
        let gossiping = async move {
            tokio::select! {
                biased;
                ended = gossiping => ended,
                () = probing => Ok(()),
            }
        };
        match self.threads {
            Threads::Own { .. } => {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
                let thread = std::thread::Builder::new().name("gossip".to_owned());
                // A panic drops the sender, which also ends the job.
                let (ended, end) = oneshot::channel();
                thread.spawn(move || drop(ended.send(runtime.block_on(gossiping))))?;
                jobs.start_fallible("heartbeats", async move { end.await? });
            }
            Threads::None { .. } => jobs.start_fallible("heartbeats", gossiping),
        }
        Ok(())
    }
}

/// Executes the commands of operators.
async fn execute(
    proposals: Arc<Proposals>,
    services: AdminServices,
    clock: Arc<dyn Clock>,
    mut orders: Orders,
) {
    orders.mark_unchanged();
    while orders.changed().await.is_ok() {
        let order = orders.borrow_and_update().clone();
        let deadline = clock.now() + ORDER_MAX;
        let outcome = match order {
            Some(Order::Change(change)) => proposals.propose(*change, deadline).await,
            Some(Order::Reform(stores)) => proposals.reform(&stores, deadline).await,
            Some(Order::Call(call)) => {
                call.run(services.clone()).await;
                continue;
            }
            None => continue,
        };
        if let Err(error) = outcome {
            tracing::info!(%error, "an operator command failed");
        }
    }
    std::future::pending::<()>().await;
}

/// Fetches newer metadata whenever a heartbeat announces it.
async fn follow(
    metadata_cache: Arc<MetadataCache>,
    mut peers_ahead: watch::Receiver<Option<PeerAhead>>,
) {
    while peers_ahead.changed().await.is_ok() {
        let ahead = *peers_ahead.borrow_and_update();
        if let Some(PeerAhead { address, version }) = ahead {
            metadata_cache.catch_up_with(address, version).await;
        }
    }
}
