//! Builds the components of a node from its configuration, store and environment.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use arc_swap::ArcSwap;
use plan::LocalNode;
use repair::version::SiblingLimits;
use ring::register::SeedList;
use tokio::sync::{Mutex, Semaphore, mpsc};

use super::auth_parts::AuthParts;
use super::departure::Departure;
use super::environment::{Environment, Threads};
use super::handler::PeerHandler;
use super::introduction::NodeHandshake;
use crate::admin::{AdminState, AllowedHosts, Views};
use crate::backup::{BackupServiceParts, Backups, DroppedTables, Restore, RestoreParts};
use crate::clock::{Clock, HybridClock, LEASE_US, Random};
use crate::cluster::{Cluster, Phase, Skews};
use crate::config::{ByteSize, Config, Machine, MemorySizes};
use crate::coord::{BACKGROUND_MAX, Coordinator, CoordinatorParts, ReplicaPlanCache, Timeouts};
use crate::faults::plant;
use crate::front::{Front, FrontParts};
use crate::membership::gossip::Heartbeat;
use crate::membership::notary::Notary;
use crate::membership::witness::{Witness, WitnessState};
use crate::membership::{FormationSettings, MemberAddress, Membership, ReplacementSettings};
use crate::memory::{LARGE_BYTES, Memory};
use crate::network::{Network, PauseDetector};
use crate::peer::{CompressionPolicy, Peers, Pool, PoolOptions};
use crate::register::{MetadataCache, ProposalQueue, Proposals};
use crate::replica::{DigestOptions, Digests, Fence, Replica, StandInQuota};
use crate::reports::Reports;
use crate::serial::{Serial, SerialLimits};
use crate::store::OpenStore;
use crate::store::commit::{CommitHandle, CommitLoop, QueueLimits, queue};
use crate::store::engine::Engine;
use crate::store::peer_mark::PeerMark;
use crate::store::records::clock_bound;
use crate::trace::{TraceLimits, Traces};
use crate::upkeep::JobContext;
use crate::upkeep::anti_entropy::{AntiEntropy, AntiEntropyOptions, Streaming};
use crate::upkeep::handoff::{HandOff, HandOffProgress};
use crate::upkeep::index::IndexWorker;
use crate::upkeep::moves::{DepartureState, MoveProgress, Moves, PastReports};
use crate::upkeep::pass::Pass;
use crate::upkeep::reclaim::change_logs::LogRetention;
use crate::upkeep::reclaim::erase::{Eraser, EraserParts};
use crate::upkeep::reclaim::schedule::Reclaimer;
use crate::upkeep::rewrite::Rewriter;
use crate::upkeep::scrub::Scrub;

/// The interval of an internode connection's liveness check. The connection is closed after ten
/// checks, or five seconds, without input.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The row cache gets one part in this many of the store's cache.
const ROW_CACHE_DIVISOR: usize = 4;

/// The same for the partition cache.
const PARTITION_CACHE_DIVISOR: usize = 8;

/// The components of a node.
pub(super) struct NodeParts {
    pub(super) config: Config,
    pub(super) version: &'static str,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) write_clock: Arc<HybridClock>,
    /// The highest write time bound that peers may have learned before this start.
    announced_bound_us: i64,
    pub(super) random: Random,
    pub(super) threads: Threads,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) peer_mark: Arc<PeerMark>,
    pub(super) commits: CommitHandle,
    pub(super) cluster: Arc<Cluster>,
    pub(super) job_context: JobContext,
    pub(super) auth: AuthParts,
    pub(super) introduction: Arc<NodeHandshake>,
    pub(super) witness: Arc<Witness>,
    pub(super) peers: Peers,
    pub(super) metadata_cache: Arc<MetadataCache>,
    pub(super) replica: Arc<Replica>,
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) serial: Arc<Serial>,
    pub(super) anti_entropy: Arc<AntiEntropy>,
    pub(super) proposals: Arc<Proposals>,
    pub(super) phase: Arc<ArcSwap<Phase>>,
    pub(super) handoff: Arc<HandOffProgress>,
    pub(super) reclaimer: Arc<Reclaimer>,
    pub(super) rewriter: Arc<Rewriter>,
    pub(super) traces: Arc<Traces>,
    pub(super) moves: Arc<MoveProgress>,
    pub(super) reports: Arc<Reports>,
    pub(super) dropped: Arc<DroppedTables>,
    /// Notified when this node is no longer a member.
    pub(super) gone: Arc<DepartureState>,
}

impl NodeParts {
    pub(super) fn new(
        config: Config,
        version: &'static str,
        mut opened: OpenStore,
        environment: Environment,
    ) -> anyhow::Result<(Self, ProposalQueue, CommitLoop)> {
        let cluster = view_of_cluster(&config, &opened);
        let auth = AuthParts::new(&config, &cluster, &environment);
        let Environment { clock, random, network, threads, .. } = environment;
        opened.add_cache(cache_bytes(&config) / ROW_CACHE_DIVISOR, config.faults());
        let engine = Arc::clone(&opened.engine);
        let peer_mark = Arc::clone(&opened.peer_mark);
        let start = clock_bound::boot(engine.as_ref(), clock.wall_us(), LEASE_US)?;
        let write_clock = HybridClock::new(clock.clone(), start.floor_us, start.bound_us);
        let write_clock = Arc::new(write_clock.with_faults(config.faults()));
        let (memory, limits) = memory_limits(&config, &threads);
        let faults = config.faults();
        faults.log();
        let (commits, commit_loop) = queue(opened, limits, faults)?;
        commits.logs().follow(Arc::clone(&cluster), Arc::clone(&clock));
        let fence = Arc::new(Fence::load(engine.as_ref(), commits.clone())?.with_faults(faults));
        let witness = witness(&config, &cluster, &commits, &engine, &fence, &clock, &random);
        let introduction = introduction(&config, &witness, &write_clock, &auth);
        let pool = Pool::new(introduction.clone(), pool_options(&config, &clock, network));
        let pool = Arc::new(pool.with_large_rows(&memory, threads.heavy()));
        let peers = Peers { cluster: cluster.clone(), pool: pool.clone(), clock: clock.clone() };
        let metadata_cache = metadata_cache(&config, &peers, &commits, &random);
        let replica = replica(&config, &engine, &commits, &threads).with_memory(memory);
        let replica = Arc::new(replica.behind(fence.clone()));
        let coordinator = Coordinator::new(CoordinatorParts {
            cluster: Arc::clone(&cluster),
            pool: Arc::clone(&pool),
            replica: Arc::clone(&replica),
            metadata_cache: Arc::clone(&metadata_cache),
            clock: Arc::clone(&clock),
            random: random.clone(),
            timeouts: Timeouts { read: config.timeouts.read, write: config.timeouts.write },
            hint_window: config.hints.window,
            counters: Arc::default(),
            background: Arc::new(Semaphore::new(BACKGROUND_MAX)),
            latencies: Arc::default(),
            plans: ReplicaPlanCache::default(),
            heavy: threads.heavy(),
            faults,
        });
        let coordinator = Arc::new(coordinator.remembering_batch_dots(threads.batch_dots()));
        let serial =
            Serial::new(coordinator.clone(), write_clock.clone(), SerialLimits::of(&config));
        let serial = Arc::new(serial);
        let job_context = job_context(&coordinator, peers.clone());
        let anti_entropy = Arc::new(AntiEntropy::new(
            job_context.clone(),
            Arc::clone(&metadata_cache),
            digests(&config, &engine, &commits, &clock),
            fence,
            scrub(&engine, &clock, &threads),
            Some(Arc::clone(&serial)),
            anti_entropy_options(&config),
        ));
        let (mut proposals, queued) = Proposals::new(
            peers.clone(),
            Arc::clone(&metadata_cache),
            commits.clone(),
            random.clone(),
            seeds(&config)?,
        );
        plant!(faults, LetBlankSeedVote, {
            proposals = proposals.voting_as(commits.store_identity().retired());
        });
        let reclaimer = Reclaimer::new(job_context.clone(), Arc::clone(&witness), config.gc.age);
        let reports = Arc::new(Reports::new(peers.clone()));
        let parts = Self {
            reclaimer: Arc::new(reclaimer),
            rewriter: rewriter(&engine, &commits, &threads)?,
            dropped: dropped_tables(&config, &job_context, &reports),
            reports,
            clock,
            write_clock,
            announced_bound_us: start.announced_us,
            random,
            threads,
            engine,
            peer_mark,
            commits,
            cluster,
            job_context,
            auth,
            introduction,
            witness,
            peers,
            metadata_cache,
            replica,
            coordinator,
            serial,
            anti_entropy,
            proposals: Arc::new(proposals),
            phase: Arc::new(ArcSwap::from_pointee(Phase::Seeds { silent: Vec::new() })),
            handoff: Arc::default(),
            moves: Arc::default(),
            gone: Arc::default(),
            traces: Arc::new(Traces::new(trace_limits(&config))),
            version,
            config,
        };
        Ok((parts, queued, commit_loop))
    }

    pub(super) fn front(&self) -> Arc<Front> {
        let front = Arc::new(Front::new(FrontParts {
            config: self.config.clone(),
            sizes: memory_sizes(&self.config, &self.threads),
            cluster: Arc::clone(&self.cluster),
            coordinator: Arc::clone(&self.coordinator),
            serial: Arc::clone(&self.serial),
            proposals: Arc::clone(&self.proposals),
            clock: Arc::clone(&self.clock),
            write_clock: Arc::clone(&self.write_clock),
            random: self.random.clone(),
            phase: Arc::clone(&self.phase),
            local: self.local_node(),
            traces: Arc::clone(&self.traces),
            views: self.views(),
            reports: Arc::clone(&self.reports),
            security: self.auth.security.clone(),
            logins: Arc::clone(&self.auth.logins),
            clients: Arc::clone(&self.auth.clients),
            audit: Arc::clone(&self.auth.audit),
        }));
        if let Some(security) = &self.auth.security {
            self.reports.register::<crate::auth::KeyReport>(security);
        }
        self.reports.register::<crate::front::ViewRows>(&front);
        self.reports.register::<crate::front::StalenessReport>(&front);
        self.reports.register::<crate::front::StatisticsReport>(&front);
        self.reports.register::<crate::front::Cancellation>(&front);
        self.reports.register::<crate::front::PasswordNoted>(&front);
        front
    }

    /// The source of the `system_views` tables.
    fn views(&self) -> Arc<Views> {
        let views = Views {
            dropped: Arc::clone(&self.dropped),
            moves: Arc::clone(&self.moves),
            upkeep: self.threads.upkeep(),
            replica: Arc::clone(&self.replica),
            reports: Arc::clone(&self.reports),
            cluster: Arc::clone(&self.cluster),
            engine: Arc::clone(&self.engine),
            handoff: Arc::clone(&self.handoff),
            anti_entropy: Arc::clone(&self.anti_entropy),
            clock: Arc::clone(&self.clock),
        };
        views.register()
    }

    /// This node's entry in the system tables.
    fn local_node(&self) -> LocalNode {
        let generation_s = self.clock.wall_us() / 1_000_000;
        LocalNode {
            host: self.cluster.me(),
            cql: self.config.cql_advertised(),
            internode: advertised(&self.config, self.config.internode.port),
            listen: self.config.listen.address,
            datacenter: self.config.node.datacenter.clone(),
            rack: self.config.node.rack.clone(),
            generation: i32::try_from(generation_s).unwrap_or(i32::MAX),
            version: self.version.to_owned(),
        }
    }

    pub(super) fn handler(
        &self,
        heartbeats: mpsc::Sender<Heartbeat>,
        backups: &Arc<Backups>,
        front: &Arc<Front>,
    ) -> Arc<PeerHandler> {
        Arc::new(PeerHandler {
            notary: Notary::default(),
            peer_mark: Arc::clone(&self.peer_mark),
            cluster: Arc::clone(&self.cluster),
            metadata_cache: Arc::clone(&self.metadata_cache),
            peers: self.peers.clone(),
            proposals: Arc::clone(&self.proposals),
            coordinator: Arc::clone(&self.coordinator),
            serial: Arc::clone(&self.serial),
            front: Arc::clone(front),
            replica: Arc::clone(&self.replica),
            engine: Arc::clone(&self.engine),
            clock: Arc::clone(&self.clock),
            anti_entropy: Arc::clone(&self.anti_entropy),
            witness: Arc::clone(&self.witness),
            heartbeats,
            limits: SiblingLimits {
                warn: self.config.siblings.warn as usize,
                max: self.config.siblings.max as usize,
                bytes_max: self.config.siblings.bytes_max.as_len(),
            },
            age_max: self.config.gc.age / 2,
            internode: advertised(&self.config, self.config.internode.port),
            traces: Arc::clone(&self.traces),
            backups: Arc::clone(backups),
            security: self.auth.security.clone(),
            clients: Arc::clone(&self.auth.clients),
            reports: Arc::clone(&self.reports),
            faults: self.config.faults(),
        })
    }

    /// Creates backups of this node's store, and requests them from other nodes.
    pub(super) fn backups(&self) -> Arc<Backups> {
        let data_dir = &self.config.node.data_dir;
        Arc::new(Backups::new(BackupServiceParts {
            metadata_cache: Arc::clone(&self.metadata_cache),
            peers: self.peers.clone(),
            replica: Arc::clone(&self.replica),
            random: self.random.clone(),
            gc_age: self.config.gc.age,
            data_dir: std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.clone()),
            faults: self.config.faults(),
        }))
    }

    /// Restores rows from backups.
    pub(super) fn restore(&self) -> Restore {
        Restore::new(RestoreParts {
            cluster: Arc::clone(&self.cluster),
            proposals: Arc::clone(&self.proposals),
            coordinator: Arc::clone(&self.coordinator),
            clock: Arc::clone(&self.clock),
            age_max: self.config.gc.age / 2,
            is_reserved: plan::is_system,
        })
    }

    pub(super) fn handoff(&self) -> HandOff {
        HandOff {
            node: self.job_context.clone(),
            anti_entropy: Arc::clone(&self.anti_entropy),
            rate: self.config.hints.rate.bytes(),
            progress: Arc::clone(&self.handoff),
        }
    }

    pub(super) fn pass(&self) -> Pass {
        Pass {
            node: self.job_context.clone(),
            anti_entropy: Arc::clone(&self.anti_entropy),
            reclaimer: Arc::clone(&self.reclaimer),
            scrub: scrub(&self.engine, &self.clock, &self.threads),
            interval: self.config.repair.scrub_interval,
        }
    }

    pub(super) fn eraser(&self, front: &Arc<Front>) -> Arc<Eraser> {
        let front = Arc::clone(front);
        Eraser::new(EraserParts {
            node: self.job_context.clone(),
            reports: Arc::clone(&self.reports),
            anti_entropy: Arc::clone(&self.anti_entropy),
            reclaimer: Arc::clone(&self.reclaimer),
            rewriter: Arc::clone(&self.rewriter),
            metadata_cache: Arc::clone(&self.metadata_cache),
            forget_statements: Box::new(move || front.forget_statements()),
        })
    }

    pub(super) fn log_retention(&self) -> LogRetention {
        LogRetention { node: self.job_context.clone(), limits: self.config.cdc.clone() }
    }

    pub(super) fn index_worker(&self) -> IndexWorker {
        IndexWorker {
            node: self.job_context.clone(),
            vector_bytes_max: memory_sizes(&self.config, &self.threads).vectors,
            reclaimer: Arc::clone(&self.reclaimer),
            view_filter: plan::view_filter,
        }
    }

    pub(super) fn moves(&self, front: &Arc<Front>) -> Moves {
        Moves {
            node: self.job_context.clone(),
            proposals: Arc::clone(&self.proposals),
            streaming: Streaming::new(Arc::clone(&self.anti_entropy)),
            serial: Arc::clone(&self.serial),
            settle: self.config.moves.settle,
            progress: Arc::clone(&self.moves),
            clients: front.clone(),
            gone: Arc::clone(&self.gone),
            removing: Mutex::default(),
            handed_logs: Mutex::default(),
            past_reports: PastReports::default(),
        }
    }

    pub(super) fn departure(&self) -> Departure {
        Departure {
            cluster: Arc::clone(&self.cluster),
            proposals: Arc::clone(&self.proposals),
            clock: Arc::clone(&self.clock),
            limit: self.config.node.leave_on_stop,
            gone: Arc::clone(&self.gone),
        }
    }

    pub(super) fn membership(&self) -> Membership {
        let cluster = &self.config.cluster;
        Membership {
            cluster: Arc::clone(&self.cluster),
            metadata_cache: Arc::clone(&self.metadata_cache),
            proposals: Arc::clone(&self.proposals),
            commits: self.commits.clone(),
            engine: Arc::clone(&self.engine),
            peer_mark: Arc::clone(&self.peer_mark),
            fence: Arc::clone(self.anti_entropy.fence()),
            witness: Arc::clone(&self.witness),
            announced_bound_us: self.announced_bound_us,
            peers: self.peers.clone(),
            clock: Arc::clone(&self.clock),
            random: self.random.clone(),
            terms: FormationSettings {
                name: cluster.name.clone(),
                partitions: cluster.partitions,
                claim_spread: cluster.claim_spread,
                nodes_min: cluster.nodes_needed(),
                is_ring_ordered: cluster.ordered_ring,
                is_secured: self.auth.is_strict(),
                #[cfg(feature = "faults")]
                upgrade_delay: Duration::from_secs(self.config.testing.upgrade_after_s),
                #[cfg(not(feature = "faults"))]
                upgrade_delay: Duration::ZERO,
            },
            weight: self.config.node.weight,
            replacement: ReplacementSettings::new(
                &self.config,
                super::machine::node_name(&self.config),
            ),
            reports: Arc::clone(&self.reports),
            address: MemberAddress {
                internode: advertised(&self.config, self.config.internode.port),
                cql: self.config.cql_advertised(),
                datacenter: self.config.node.datacenter.clone(),
                rack: self.config.node.rack.clone(),
            },
            phase: Arc::clone(&self.phase),
        }
    }

    pub(super) fn admin(
        &self,
        front: &Arc<Front>,
        backups: Arc<Backups>,
        eraser: Arc<Eraser>,
    ) -> AdminState {
        AdminState {
            clock: Arc::clone(&self.clock),
            cluster: Arc::clone(&self.cluster),
            phase: Arc::clone(&self.phase),
            commits: self.commits.clone(),
            proposals: Arc::clone(&self.proposals),
            replica: Arc::clone(&self.replica),
            latencies: Arc::clone(&self.coordinator.latencies),
            engine: Arc::clone(&self.engine),
            skews: self.introduction.skews.clone(),
            coordination: Arc::clone(&self.coordinator.counters),
            handoff: Arc::clone(&self.handoff),
            reclaimer: Arc::clone(&self.reclaimer),
            moves: Arc::clone(&self.moves),
            anti_entropy: Arc::clone(&self.anti_entropy),
            upkeep: self.threads.upkeep(),
            names: Arc::new(AllowedHosts::of_this_machine(&self.config)),
            faults: self.config.faults(),
            front: Arc::clone(front),
            version: self.version,
            backups,
            eraser,
            restore: Arc::new(self.restore()),
            dropped: Arc::clone(&self.dropped),
            security: self.auth.security.clone(),
            logins: Arc::clone(&self.auth.logins),
            clients: Arc::clone(&self.auth.clients),
            audit: Arc::clone(&self.auth.audit),
            has_open_metrics: self.config.admin.open_metrics,
            peers: self.peers.clone(),
            reports: Arc::clone(&self.reports),
            random: self.random.clone(),
        }
    }
}

/// The size of all caches. A process has set it by now, and a simulated host gets the standard one.
fn cache_bytes(config: &Config) -> usize {
    config.store.sizes(Machine::STANDARD).cache.as_len()
}

/// The same for the other parts of the memory budget.
fn memory_sizes(config: &Config, threads: &Threads) -> MemorySizes {
    let cores = threads.heavy().map_or(1, |runtime| runtime.metrics().num_workers());
    config.memory_sizes(Machine { cores, ..Machine::STANDARD })
}

/// What the row cache and the partition cache leave of the store's cache.
pub(super) fn block_cache_bytes(bytes: usize) -> usize {
    bytes - bytes / ROW_CACHE_DIVISOR - bytes / PARTITION_CACHE_DIVISOR
}

fn replica(
    config: &Config,
    engine: &Arc<dyn Engine>,
    commits: &CommitHandle,
    threads: &Threads,
) -> Replica {
    let quota = StandInQuota::up_to(config.standin.bytes_max.bytes());
    Replica::new(Arc::clone(engine), commits.clone(), quota)
        .with_faults(config.faults())
        .in_pieces_of(threads.piece_rows())
        .with_partition_cache(cache_bytes(config) / PARTITION_CACHE_DIVISOR)
        .with_disk_pool(threads.disk_pool())
}

fn pool_options(config: &Config, clock: &Arc<dyn Clock>, network: Arc<dyn Network>) -> PoolOptions {
    PoolOptions {
        connect_timeout: config.timeouts.connect,
        frame_bytes_max: config.internode.frame_bytes_max.as_len(),
        queue_max: config.internode.queue_max as usize,
        check_interval: CHECK_INTERVAL,
        clock: Arc::clone(clock),
        network,
    }
}

fn digests(
    config: &Config,
    engine: &Arc<dyn Engine>,
    commits: &CommitHandle,
    clock: &Arc<dyn Clock>,
) -> Arc<Digests> {
    let options = DigestOptions {
        trusted_for: config.repair.scrub_interval,
        host: commits.store_identity().host,
    };
    let marks = Arc::clone(commits.marks());
    Arc::new(Digests::new(Arc::clone(engine), marks, Arc::clone(clock), options))
}

fn witness(
    config: &Config,
    cluster: &Arc<Cluster>,
    commits: &CommitHandle,
    engine: &Arc<dyn Engine>,
    fence: &Arc<Fence>,
    clock: &Arc<dyn Clock>,
    random: &Random,
) -> Arc<Witness> {
    Arc::new(Witness {
        cluster: Arc::clone(cluster),
        commits: commits.clone(),
        engine: Arc::clone(engine),
        fence: Arc::clone(fence),
        clock: Arc::clone(clock),
        random: random.clone(),
        gc_age: config.gc.age,
        faults: config.faults(),
        state: WitnessState::default(),
    })
}

fn introduction(
    config: &Config,
    witness: &Arc<Witness>,
    write_clock: &Arc<HybridClock>,
    auth: &AuthParts,
) -> Arc<NodeHandshake> {
    Arc::new(NodeHandshake {
        cluster: Arc::clone(&witness.cluster),
        witness: Arc::clone(witness),
        clock: Arc::clone(&witness.clock),
        pauses: PauseDetector::new(Arc::clone(&witness.clock), config.timeouts.write),
        cluster_name: config.cluster.name.clone(),
        internode: advertised(config, config.internode.port),
        compression: CompressionPolicy::new(config),
        skews: Arc::new(Skews::new(
            Arc::clone(&witness.cluster),
            Arc::clone(&witness.clock),
            Arc::clone(write_clock),
            config.clock.skew_warn,
        )),
        security: auth.security.clone(),
    })
}

/// The initial cluster state, before this node has heard from any peer.
fn view_of_cluster(config: &Config, opened: &OpenStore) -> Arc<Cluster> {
    let me = opened.identity.store_identity().host;
    let cluster = Cluster::new(me);
    cluster.note_default_conflict(me, config.tables.default_conflict.name());
    Arc::new(cluster)
}

fn anti_entropy_options(config: &Config) -> AntiEntropyOptions {
    let journal_bytes = config.repair.journal_bytes;
    let memory_bytes = (cache_bytes(config) / 8).clamp(4 << 20, 256 << 20);
    AntiEntropyOptions {
        interval: config.repair.interval,
        settle: config.timeouts.write.min(config.repair.interval / 2),
        journal_bytes: journal_bytes.map(ByteSize::bytes),
        memory_bytes: memory_bytes.min(journal_bytes.map_or(usize::MAX, ByteSize::as_len)),
        concurrency: config.repair.concurrency as usize,
        bytes_per_second: config.repair.bytes_per_second.bytes(),
        moves_bytes_per_second: config.moves.bytes_per_second.bytes(),
        age_max: config.gc.age / 2,
        answer_wait: Duration::from_mins(1),
    }
}

fn job_context(coordinator: &Coordinator, peers: Peers) -> JobContext {
    JobContext {
        cluster: Arc::clone(&coordinator.cluster),
        peers,
        replica: Arc::clone(&coordinator.replica),
        clock: Arc::clone(&coordinator.clock),
        random: coordinator.random.clone(),
        faults: coordinator.faults,
    }
}

fn metadata_cache(
    config: &Config,
    peers: &Peers,
    commits: &CommitHandle,
    random: &Random,
) -> Arc<MetadataCache> {
    let cache = MetadataCache::new(peers.clone(), commits.clone(), random.clone());
    let cache = cache.keeping_dropped(!config.store.keep_dropped.is_zero());
    Arc::new(cache.with_faults(config.faults()))
}

fn dropped_tables(
    config: &Config,
    node: &JobContext,
    reports: &Arc<Reports>,
) -> Arc<DroppedTables> {
    let dropped = DroppedTables {
        cluster: Arc::clone(&node.cluster),
        replica: Arc::clone(&node.replica),
        reports: Arc::clone(reports),
        clock: Arc::clone(&node.clock),
        keep: config.store.keep_dropped,
        faults: node.faults,
    };
    dropped.register()
}

fn scrub(engine: &Arc<dyn Engine>, clock: &Arc<dyn Clock>, threads: &Threads) -> Arc<Scrub> {
    let has_threads = matches!(threads, Threads::Own { .. });
    Scrub::new(Arc::clone(engine), Arc::clone(clock), has_threads)
}

fn rewriter(
    engine: &Arc<dyn Engine>,
    commits: &CommitHandle,
    threads: &Threads,
) -> anyhow::Result<Arc<Rewriter>> {
    let has_threads = matches!(threads, Threads::Own { .. });
    Ok(Arc::new(Rewriter::new(Arc::clone(engine), commits.clone(), has_threads)?))
}

/// The limits on stored request traces.
fn trace_limits(config: &Config) -> TraceLimits {
    TraceLimits {
        sessions_max: config.traces.sessions_max as usize,
        bytes_max: config.traces.bytes_max.as_len(),
        age_max: config.traces.age_max,
    }
}

/// Returns the memory for requests, and the limits of the commit queue that follow from it.
fn memory_limits(config: &Config, threads: &Threads) -> (Arc<Memory>, QueueLimits) {
    let (sizes, large_bytes) =
        (memory_sizes(config, threads), config.large_bytes().unwrap_or(LARGE_BYTES));
    let queue = QueueLimits {
        lanes: config.store.commit_lanes,
        queue_max: config.store.queue_max as usize,
        queue_bytes_max: sizes.coordinator,
        large_bytes,
        delay: config.commit_delay(),
        ..QueueLimits::default()
    };
    (Arc::new(Memory::new(&sizes, large_bytes)), queue)
}

pub(super) fn advertised(config: &Config, port: u16) -> SocketAddr {
    SocketAddr::new(config.listen.advertised(), port)
}

/// The configured seeds. A node without seeds is the only seed of its own cluster.
fn seeds(config: &Config) -> anyhow::Result<SeedList> {
    let mut seeds = config.cluster.seeds.clone();
    if seeds.is_empty() {
        seeds.push(advertised(config, config.internode.port).to_string());
    }
    SeedList::new(seeds).context("cluster.seeds")
}
