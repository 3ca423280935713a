//! The node configuration. Each section is a struct with its defaults in code. Unknown keys are
//! rejected.
//!
//! Later layers override earlier ones: defaults, the TOML file, `STARLING_SECTION__KEY` environment
//! variables, `--set section.key=value` flags. [`Config::load`] takes the layers as arguments and
//! does no I/O. `conf/starling.toml` lists every key with its default, which a test checks.

mod advertise;
mod layers;
mod limits;
mod security;
mod settings;
mod sizes;
mod units;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use schema::WEIGHT;

use serde::{Deserialize, Serialize};

pub use self::security::{ClientTlsMode, SecurityConfig, is_certificate_name};
pub use advertise::{Advertise, NotFound};
pub use layers::{ConfigError, Layers};
pub use sizes::{Machine, MemorySizes, StoreSizes};
pub use units::ByteSize;

use crate::faults::Faults;

/// All settings of a node.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The durability of an acknowledged write.
    #[serde(deserialize_with = "units::word")]
    pub durability: Durability,
    /// The cluster this node belongs to.
    pub cluster: ClusterConfig,
    /// This node's location and resources.
    pub node: NodeConfig,
    /// The listen and advertised addresses.
    pub listen: ListenConfig,
    /// The cluster secret.
    pub security: SecurityConfig,
    /// The CQL port for clients.
    pub cql: CqlConfig,
    /// The internode port.
    pub internode: InternodeConfig,
    /// The admin HTTP port.
    pub admin: AdminConfig,
    /// Operation timeouts.
    pub timeouts: TimeoutConfig,
    /// Table defaults.
    pub tables: TableConfig,
    /// Limits on the siblings of one row.
    pub siblings: SiblingConfig,
    /// Limits on what one statement may do.
    pub guardrails: GuardrailConfig,
    /// Gossip and failure detection.
    pub gossip: GossipConfig,
    /// Hinted handoff.
    pub hints: HintConfig,
    /// Limits on rows stored as a stand-in (sloppy quorum).
    pub standin: StandInConfig,
    /// Tombstone retention.
    pub gc: GcConfig,
    /// Counters.
    pub counters: CounterConfig,
    /// The change stream.
    pub cdc: CdcConfig,
    /// Secondary indexes.
    pub indexes: IndexConfig,
    /// Anti-entropy repair.
    pub repair: RepairConfig,
    /// Streaming of ring partitions when nodes join or leave.
    pub moves: MovesConfig,
    /// The store's memory and disk limits.
    pub store: StoreConfig,
    /// Limits on clock skew.
    pub clock: ClockConfig,
    /// Request tracing and the slow query log.
    pub traces: TraceConfig,
    /// Fault injection for tests.
    #[cfg(feature = "faults")]
    #[serde(skip_serializing)]
    pub testing: crate::faults::TestingConfig,
}

impl Config {
    /// The faults to inject. A build without the feature `faults` has none.
    pub fn faults(&self) -> Faults {
        #[cfg(feature = "faults")]
        return Faults::from(&self.testing);
        #[cfg(not(feature = "faults"))]
        Faults::NONE
    }

    /// The size above which rows and pages are large. Only tests change it.
    pub fn large_bytes(&self) -> Option<usize> {
        #[cfg(feature = "faults")]
        return self.testing.large_bytes;
        #[cfg(not(feature = "faults"))]
        None
    }

    /// The delay of each group commit. Only tests set one.
    pub fn commit_delay(&self) -> Duration {
        #[cfg(feature = "faults")]
        return Duration::from_millis(self.testing.commit_delay_ms);
        #[cfg(not(feature = "faults"))]
        Duration::ZERO
    }
}

/// The durability of an acknowledged write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// The write is fsynced.
    #[default]
    Commit,
}

/// The cluster a node belongs to.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterConfig {
    /// Nodes of a cluster with another name are refused.
    pub name: String,
    /// The internode `host:port` of 1, 3 or 5 nodes. The list must be the same on every node.
    pub seeds: Vec<String>,
    /// The number of equal ring partitions. Fixed when the cluster is formed.
    pub partitions: u32,
    /// The replication factor that the ring is balanced for. Fixed when the cluster is formed.
    pub claim_spread: u32,
    /// The number of nodes that must register before the cluster serves clients. 0 means the number
    /// of seeds.
    pub nodes_min: u32,
    /// Whether the first ring is ordered by the nodes' addresses, so that it is reproducible.
    pub ordered_ring: bool,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            name: "starling".to_owned(),
            seeds: Vec::new(),
            partitions: 256,
            claim_spread: 3,
            nodes_min: 0,
            ordered_ring: false,
        }
    }
}

impl ClusterConfig {
    /// Returns the number of nodes that must register before the cluster serves clients.
    pub fn nodes_needed(&self) -> u32 {
        let seeds = u32::try_from(self.seeds.len()).unwrap_or(u32::MAX);
        if self.nodes_min == 0 { seeds.max(1) } else { self.nodes_min }
    }
}

/// This node's location and resources.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeConfig {
    /// The name that operators see. Empty means the host name, or none on a loopback address.
    pub name: String,
    /// The node's data center.
    pub datacenter: String,
    /// The node's rack.
    pub rack: String,
    /// The directory for all of the node's data.
    pub data_dir: PathBuf,
    /// A directory whose `.cql` files initialize a new single node. Empty means none.
    pub init_dir: PathBuf,
    /// What a new node does if it has the name or address of a member that is down.
    #[serde(deserialize_with = "units::word")]
    pub on_empty_disk: OnEmptyDisk,
    /// How long the node may take to decommission itself on SIGTERM. With 0 it stays a member.
    #[serde(with = "units::duration")]
    pub leave_on_stop: Duration,
    /// The number of request threads. 0 means one per CPU.
    pub threads: u16,
    /// The memory from which all automatic sizes follow. `None` means the limit of the cgroup, or
    /// else the machine's memory.
    #[serde(with = "units::size_or_auto")]
    pub memory_bytes: Option<ByteSize>,
    /// The node's share of the ring, relative to the other nodes of its data center.
    pub weight: u16,
}

/// The values of `node.on_empty_disk`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnEmptyDisk {
    /// Join as an additional member.
    Join,
    /// Stay unready until an operator removes the old member.
    Wait,
    /// Remove the old member if that is safe, and wait otherwise.
    Replace,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            datacenter: "datacenter1".to_owned(),
            rack: "rack1".to_owned(),
            data_dir: PathBuf::from("data"),
            init_dir: PathBuf::new(),
            on_empty_disk: OnEmptyDisk::Join,
            leave_on_stop: Duration::ZERO,
            threads: 0,
            memory_bytes: None,
            weight: WEIGHT,
        }
    }
}

/// The addresses a node listens on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListenConfig {
    /// An IP address without a port.
    pub address: IpAddr,
    /// The address, interface or host name that other nodes and clients connect to. Empty means
    /// `address`.
    pub advertise: Advertise,
    /// Allows a non-loopback address without a secret. With a secret, the node follows the cluster's
    /// security stage.
    pub insecure: bool,
}

impl Default for ListenConfig {
    fn default() -> Self {
        Self {
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            advertise: Advertise::Listen,
            insecure: false,
        }
    }
}

/// The CQL port for clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CqlConfig {
    /// The port of the native protocol.
    pub port: u16,
    /// The address that drivers are given. Empty means `listen.advertise`.
    #[serde(with = "units::optional_address")]
    pub advertise: Option<IpAddr>,
    /// The port that drivers are given. 0 means `port`.
    pub advertise_port: u16,
    /// The maximum size of a frame body.
    pub frame_bytes_max: ByteSize,
    /// The maximum number of client connections.
    pub connections_max: u32,
    /// The maximum number of concurrent requests per connection. Further requests wait in the
    /// socket.
    pub in_flight_max: u32,
    /// The maximum number of cached prepared statements.
    pub prepared_max: u32,
    /// Whether each connection without a `CLIENT_ID` is a client of its own, instead of each address.
    pub order_by_connection: bool,
    /// The memory limit for the large requests and responses of all clients together. `None` means
    /// that [`Config::memory_sizes`] chooses it.
    #[serde(with = "units::size_or_auto")]
    pub memory_max: Option<ByteSize>,
    /// The maximum number of connections that have not logged in yet, on a node with a secret.
    pub pending_max: u32,
    /// Whether clients on other machines must use TLS to log in.
    #[serde(deserialize_with = "units::word")]
    pub tls: ClientTlsMode,
    /// A PEM file with the certificate chain for clients. Empty means a derived certificate.
    pub tls_cert: PathBuf,
    /// A PEM file with the key of `tls_cert`.
    pub tls_key: PathBuf,
    /// Further host names and addresses for the derived certificate.
    pub tls_names: Vec<String>,
    /// A PEM file with the CAs of client certificates. Empty means that none is asked for.
    pub tls_client_ca: PathBuf,
}

impl Default for CqlConfig {
    fn default() -> Self {
        Self {
            port: 9042,
            advertise: None,
            advertise_port: 0,
            frame_bytes_max: ByteSize::mib(16),
            connections_max: 10_000,
            in_flight_max: 1_024,
            prepared_max: 10_000,
            order_by_connection: false,
            memory_max: None,
            pending_max: 1_024,
            tls: ClientTlsMode::Required,
            tls_cert: PathBuf::new(),
            tls_key: PathBuf::new(),
            tls_names: Vec::new(),
            tls_client_ca: PathBuf::new(),
        }
    }
}

/// The internode port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct InternodeConfig {
    /// The port for connections between nodes.
    pub port: u16,
    /// The maximum size of an internode frame.
    pub frame_bytes_max: ByteSize,
    /// The maximum number of queued messages per peer. Further messages are refused.
    pub queue_max: u32,
    /// The peers to which large messages are sent with LZ4.
    #[serde(deserialize_with = "units::word")]
    pub compression: InternodeCompression,
}

/// The peers to which a node sends compressed messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InternodeCompression {
    /// No peer.
    None,
    /// Those in other data centers.
    Dc,
    /// Those in other racks or data centers.
    Rack,
}

impl Default for InternodeConfig {
    fn default() -> Self {
        Self {
            port: 7000,
            frame_bytes_max: ByteSize::mib(64),
            queue_max: 16_384,
            compression: InternodeCompression::Dc,
        }
    }
}

/// The admin HTTP port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AdminConfig {
    /// The port of the admin HTTP server.
    pub port: u16,
    /// The address that the admin server binds. Empty means `listen.address`.
    #[serde(with = "units::optional_address")]
    pub address: Option<IpAddr>,
    /// Additional host names under which browsers may open the admin port. An entry with a leading
    /// dot matches all names with that suffix.
    pub hosts: Vec<String>,
    /// Whether `/metrics` needs no login in a secured cluster.
    pub open_metrics: bool,
}

impl Default for AdminConfig {
    fn default() -> Self {
        Self { port: 7080, address: None, hosts: Vec::new(), open_metrics: true }
    }
}

/// Operation timeouts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TimeoutConfig {
    /// The timeout for reading one row or one page.
    #[serde(with = "units::duration")]
    pub read: Duration,
    /// The timeout for a write.
    #[serde(with = "units::duration")]
    pub write: Duration,
    /// The timeout for a schema or membership change. A schema of more than 1 MiB extends it.
    #[serde(with = "units::duration")]
    pub metadata: Duration,
    /// The timeout for connecting to another node.
    #[serde(with = "units::duration")]
    pub connect: Duration,
}

impl Default for TimeoutConfig {
    fn default() -> Self {
        Self {
            read: Duration::from_secs(5),
            write: Duration::from_secs(2),
            metadata: Duration::from_secs(10),
            connect: Duration::from_secs(1),
        }
    }
}

/// Whether a seed has the form `host:port`. An IPv6 address must be in brackets.
fn has_port(seed: &str) -> bool {
    let is_name = |host: &str| !host.is_empty() && !host.contains(':');
    let is_host = |(host, port): (&str, &str)| is_name(host) && port.parse::<u16>().is_ok();
    seed.parse::<SocketAddr>().is_ok() || seed.rsplit_once(':').is_some_and(is_host)
}

/// The conflict mode of tables that do not set one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DefaultConflict {
    /// Nobody has chosen. Tables keep siblings, and CREATE TABLE warns about that.
    #[default]
    #[serde(rename = "")]
    Unset,
    /// Concurrent writes are kept until a client that has seen them resolves them.
    Siblings,
    /// Causality orders the writes of each cell, and a read shows one row.
    Merge,
    /// The latest write is kept.
    Lww,
}

impl DefaultConflict {
    /// Returns the name of the mode that tables get.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unset | Self::Siblings => "siblings",
            Self::Merge => "merge",
            Self::Lww => "lww",
        }
    }
}

/// Table defaults.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TableConfig {
    /// The conflict mode if neither table nor keyspace sets one.
    #[serde(deserialize_with = "units::word")]
    pub default_conflict: DefaultConflict,
}

/// Limits on concurrent versions of one row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SiblingConfig {
    /// A write that leaves this many versions succeeds with a warning.
    pub warn: u32,
    /// A write that would leave more versions than this is refused.
    pub max: u32,
    /// A write is refused if the column data of all versions of the row would exceed this size. A
    /// row is sent whole, so this should be well below `internode.frame_bytes_max`.
    pub bytes_max: ByteSize,
}

impl Default for SiblingConfig {
    fn default() -> Self {
        Self { warn: 25, max: 100, bytes_max: ByteSize::mib(32) }
    }
}

/// Limits on what one statement may do.
///
/// Exceeding a `_warn` limit produces a warning, and exceeding a `_max` limit fails the statement.
/// From `in_max` on, 0 disables a limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GuardrailConfig {
    /// The maximum number of rows of a siblings table that a range DELETE in a BATCH may remove.
    /// Outside a batch, a larger DELETE runs in steps of this size.
    pub delete_rows_max: u32,
    /// The maximum number of rows in a page, regardless of the client's page size.
    pub page_rows_max: u32,
    /// The maximum size of an unpaged result.
    pub result_bytes_max: ByteSize,
    /// The maximum size of what one statement writes, and of one row of its result.
    pub statement_bytes_max: ByteSize,
    /// The maximum number of statements in a BATCH.
    pub batch_statements_max: u32,
    /// The maximum size of the keys and values in a BATCH.
    pub batch_bytes_max: ByteSize,
    /// The maximum number of rows or row ranges that the IN relations of one statement may select.
    pub in_max: u32,
    /// The warning threshold for `in_max`.
    pub in_warn: u32,
    /// The warning threshold for `tables_max`.
    pub tables_warn: u32,
    /// The maximum number of tables in the cluster.
    pub tables_max: u32,
    /// The warning threshold for `columns_max`.
    pub columns_warn: u32,
    /// The maximum number of columns in a table.
    pub columns_max: u32,
    /// The warning threshold for `indexes_max`.
    pub indexes_warn: u32,
    /// The maximum number of secondary indexes of a table.
    pub indexes_max: u32,
    /// The warning threshold for `collection_items_max`.
    pub collection_items_warn: u32,
    /// The maximum number of elements that one statement may write to a collection.
    pub collection_items_max: u32,
    /// The warning threshold for `collection_bytes_max`.
    pub collection_bytes_warn: ByteSize,
    /// The maximum number of bytes that one statement may write to a collection.
    pub collection_bytes_max: ByteSize,
    /// The warning threshold for `partition_key_bytes_max`.
    pub partition_key_bytes_warn: ByteSize,
    /// The maximum size of a partition key.
    pub partition_key_bytes_max: ByteSize,
    /// The warning threshold for `value_bytes_max`.
    pub value_bytes_warn: ByteSize,
    /// The maximum size of a value or a collection element.
    pub value_bytes_max: ByteSize,
    /// The warning threshold for `partition_rows_max`.
    pub partition_rows_warn: u32,
    /// The maximum number of rows that one request may read from a CQL partition.
    pub partition_rows_max: u32,
    /// The warning threshold for `partition_bytes_max`.
    pub partition_bytes_warn: ByteSize,
    /// The maximum number of bytes that one request may read from a CQL partition.
    pub partition_bytes_max: ByteSize,
    /// The warning threshold for `deleted_rows_max`.
    pub deleted_rows_warn: u32,
    /// The maximum number of deleted rows that the read of one page may scan.
    pub deleted_rows_max: u32,
}

impl Default for GuardrailConfig {
    fn default() -> Self {
        Self {
            delete_rows_max: 10_000,
            page_rows_max: 10_000,
            result_bytes_max: ByteSize::mib(64),
            in_max: 10_000,
            statement_bytes_max: ByteSize::mib(64),
            batch_statements_max: 10_000,
            batch_bytes_max: ByteSize::mib(4),
            in_warn: 1_000,
            tables_warn: 500,
            tables_max: 0,
            columns_warn: 200,
            columns_max: 0,
            indexes_warn: 5,
            indexes_max: 0,
            collection_items_warn: 10_000,
            collection_items_max: 0,
            collection_bytes_warn: ByteSize::mib(1),
            collection_bytes_max: ByteSize::mib(0),
            partition_key_bytes_warn: ByteSize::kib(1),
            partition_key_bytes_max: ByteSize::mib(0),
            value_bytes_warn: ByteSize::mib(1),
            value_bytes_max: ByteSize::mib(0),
            partition_rows_warn: 100_000,
            partition_rows_max: 0,
            partition_bytes_warn: ByteSize::mib(100),
            partition_bytes_max: ByteSize::mib(0),
            deleted_rows_warn: 10_000,
            deleted_rows_max: 0,
        }
    }
}

/// Gossip and failure detection.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GossipConfig {
    /// The time between gossip rounds.
    #[serde(with = "units::duration")]
    pub interval: Duration,
    /// The phi above which a node is suspected to be down.
    pub phi: f64,
}

impl Default for GossipConfig {
    fn default() -> Self {
        Self { interval: Duration::from_millis(200), phi: 8.0 }
    }
}

/// Hinted handoff.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HintConfig {
    /// No hints are stored for a node that has been down for longer than this. When it returns,
    /// anti-entropy repairs its ring partitions first.
    #[serde(with = "units::duration")]
    pub window: Duration,
    /// The rate limit for hinted handoff, in bytes of rows per second and target node.
    pub rate: ByteSize,
}

impl Default for HintConfig {
    fn default() -> Self {
        Self { window: Duration::from_hours(3), rate: ByteSize::mib(64) }
    }
}

/// Limits on rows stored as a stand-in (sloppy quorum).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StandInConfig {
    /// A node stops acting as a stand-in when it stores more than this for other nodes.
    pub bytes_max: ByteSize,
}

impl Default for StandInConfig {
    fn default() -> Self {
        Self { bytes_max: ByteSize::mib(1024) }
    }
}

/// Secondary indexes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IndexConfig {
    /// The memory for the graphs of all vector indexes, in addition to the cache. A search of an
    /// index whose vectors do not fit scans the rows. `None` means that [`Config::memory_sizes`]
    /// chooses it.
    #[serde(with = "units::size_or_auto")]
    pub vector_bytes_max: Option<ByteSize>,
}

/// Tombstone retention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GcConfig {
    /// How long tombstones are kept by default. Causal contexts expire after half of it.
    #[serde(with = "units::duration")]
    pub age: Duration,
    /// The lower limit of the `gc_grace_seconds` of an LWW table.
    #[serde(with = "units::duration")]
    pub age_min: Duration,
}

impl Default for GcConfig {
    fn default() -> Self {
        Self { age: Duration::from_hours(10 * 24), age_min: Duration::from_hours(1) }
    }
}

/// The change stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CdcConfig {
    /// How long the entries of a change log are kept.
    #[serde(with = "units::duration")]
    pub retention: Duration,
    /// The size of all change logs of this node, before compression.
    pub bytes_max: ByteSize,
}

impl Default for CdcConfig {
    fn default() -> Self {
        Self { retention: Duration::from_hours(48), bytes_max: ByteSize::mib(4 << 10) }
    }
}

/// Counters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CounterConfig {
    /// The minimum time for which an increment can be repeated with its idempotency key.
    #[serde(with = "units::duration")]
    pub receipt_age: Duration,
}

impl Default for CounterConfig {
    fn default() -> Self {
        Self { receipt_age: Duration::from_mins(10) }
    }
}

/// Anti-entropy repair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RepairConfig {
    /// The time between two rounds of repair.
    #[serde(with = "units::duration")]
    pub interval: Duration,
    /// The number of replicas that a node repairs with concurrently.
    pub concurrency: u32,
    /// The rate limit for repair, in bytes of rows sent plus received.
    pub bytes_per_second: ByteSize,
    /// Every row is read from disk and compared this often.
    #[serde(with = "units::duration")]
    pub scrub_interval: Duration,
    /// The disk space for the keys of unverified writes. `None` follows the size of the store.
    #[serde(with = "units::size_or_auto")]
    pub journal_bytes: Option<ByteSize>,
}

impl Default for RepairConfig {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(10),
            concurrency: 2,
            bytes_per_second: ByteSize::mib(16),
            scrub_interval: Duration::from_hours(24),
            journal_bytes: None,
        }
    }
}

/// Streaming of ring partitions when nodes join or leave.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MovesConfig {
    /// The rate limit for streaming rows to this node.
    pub bytes_per_second: ByteSize,
    /// Streaming starts once the membership has not changed for this long.
    #[serde(with = "units::duration")]
    pub settle: Duration,
}

impl Default for MovesConfig {
    fn default() -> Self {
        Self { bytes_per_second: ByteSize::mib(64), settle: Duration::from_secs(3) }
    }
}

/// The store's memory and disk limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StoreConfig {
    /// The memory of the caches for rows, for pages and for `SSTable` blocks. `None` means
    /// that [`Self::sizes`] chooses it.
    #[serde(with = "units::size_or_auto")]
    pub cache_bytes: Option<ByteSize>,
    /// Memtable memory, for rows that are in the WAL but not yet in an `SSTable`. `None` means
    /// that [`Self::sizes`] chooses it.
    #[serde(with = "units::size_or_auto")]
    pub memtable_bytes: Option<ByteSize>,
    /// The number of concurrent flushes and compactions. 0 means that [`Self::sizes`] chooses it.
    pub background_jobs: u16,
    /// The number of threads that commit writes. 0 means that [`Self::sizes`] chooses it.
    pub commit_lanes: u8,
    /// The disk space to keep free. Below it, writes are refused. Below a quarter of it, deletes
    /// are refused too.
    pub reserve_bytes: ByteSize,
    /// The maximum number of writes queued for the commit loop. Further writes are refused.
    pub queue_max: u32,
    /// How long the rows of truncated and dropped tables are kept.
    #[serde(with = "units::duration")]
    pub keep_dropped: Duration,
    /// Whether new `SSTables` store narrow rows column by column.
    pub pack: bool,
    /// Whether a block that passes its checksum but cannot be unpacked counts as damage.
    pub discard_undecodable: bool,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            cache_bytes: None,
            memtable_bytes: None,
            background_jobs: 0,
            commit_lanes: 0,
            reserve_bytes: ByteSize::mib(64),
            queue_max: 16_384,
            keep_dropped: Duration::from_hours(24),
            pack: true,
            discard_undecodable: false,
        }
    }
}

/// Limits on clock skew.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClockConfig {
    /// A larger clock skew to a peer is logged and shown by `starling status`.
    #[serde(with = "units::duration")]
    pub skew_warn: Duration,
    /// A client timestamp that is more than this ahead of the node's clock is refused.
    #[serde(with = "units::duration")]
    pub future_max: Duration,
}

impl Default for ClockConfig {
    fn default() -> Self {
        Self { skew_warn: Duration::from_millis(500), future_max: Duration::from_mins(10) }
    }
}

/// Request tracing and the slow query log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TraceConfig {
    /// The maximum number of traces that a coordinator keeps. The oldest are evicted first.
    pub sessions_max: u32,
    /// The approximate memory limit for all traces.
    pub bytes_max: ByteSize,
    /// How long each trace is kept.
    #[serde(with = "units::duration")]
    pub age_max: Duration,
    /// Requests that take longer enter the slow query log, whether or not they are traced.
    #[serde(with = "units::duration")]
    pub slow: Duration,
}

impl Default for TraceConfig {
    fn default() -> Self {
        Self {
            sessions_max: 1_000,
            bytes_max: ByteSize::mib(16),
            age_max: Duration::from_hours(24),
            slow: Duration::from_millis(500),
        }
    }
}

/// The room that an internode frame needs in addition to the largest row.
const FRAME_MARGIN: ByteSize = ByteSize::mib(4);

impl Config {
    /// The address and port of the native protocol, as this node binds it.
    pub fn cql_bind(&self) -> SocketAddr {
        SocketAddr::new(self.listen.address, self.cql.port)
    }

    /// The address and port of the internode protocol, as this node binds it.
    pub fn internode_bind(&self) -> SocketAddr {
        SocketAddr::new(self.listen.address, self.internode.port)
    }

    /// The address and port of the admin server, as this node binds it.
    pub fn admin_bind(&self) -> SocketAddr {
        SocketAddr::new(self.admin.address.unwrap_or(self.listen.address), self.admin.port)
    }

    /// Returns the configured host names that browsers may use: the advertised name, the seeds'
    /// names and `admin.hosts`.
    pub fn allowed_hosts(&self) -> impl Iterator<Item = &str> {
        let seeds = self.cluster.seeds.iter();
        let seeds = seeds.filter_map(|seed| Some(seed.rsplit_once(':')?.0));
        let allowed = self.admin.hosts.iter().map(String::as_str);
        self.listen.advertise.name().into_iter().chain(seeds).chain(allowed)
    }

    /// Validates the settings, before any file or port is opened.
    fn check(&self) -> Result<(), ConfigError> {
        let refuse = |key: &'static str, why: String| Err(ConfigError::Refused { key, why });
        if !matches!(self.cluster.seeds.len(), 0 | 1 | 3 | 5) {
            let why = format!("{} seeds; there must be 1, 3 or 5", self.cluster.seeds.len());
            return refuse("cluster.seeds", why);
        }
        if let Some(seed) = self.cluster.seeds.iter().find(|seed| !has_port(seed)) {
            let why = format!("{seed:?} is not HOST:PORT, such as 10.0.0.1:7000");
            return refuse("cluster.seeds", why);
        }
        if !(1..=65_535).contains(&self.cluster.partitions) {
            return refuse("cluster.partitions", "must be between 1 and 65535".to_owned());
        }
        let ports = [
            ("cql.port", self.cql.port),
            ("internode.port", self.internode.port),
            ("admin.port", self.admin.port),
        ];
        if let Some((key, _)) = ports.into_iter().find(|(_, port)| *port == 0) {
            return refuse(key, "must be between 1 and 65535".to_owned());
        }
        let is_plain = |it: char| it.is_ascii_alphanumeric() || ".-_".contains(it);
        if self.node.name.len() > 64 || !self.node.name.chars().all(is_plain) {
            let why = "must be at most 64 ASCII letters, digits, dots, hyphens or underscores";
            return refuse("node.name", why.to_owned());
        }
        if self.listen.address.is_unspecified() && self.listen.advertise == Advertise::Listen {
            return refuse(
                "listen.advertise",
                format!(
                    "required when listen.address is {}: an address, an interface such as \"eth0\", \
                     or a host name. For one node behind a published port, pass --advertise \
                     127.0.0.1",
                    self.listen.address
                ),
            );
        }
        if self.cql.advertise.is_some_and(|address| address.is_unspecified()) {
            return refuse("cql.advertise", "must be an address that clients can reach".to_owned());
        }
        let is_single = self.cluster.seeds.is_empty() && self.cluster.nodes_needed() == 1;
        if !is_single && !self.node.init_dir.as_os_str().is_empty() {
            let why = "needs a single node without seeds, or each new node would run the files \
                       again; for a cluster, use `starling shell -f FILE`";
            return refuse("node.init_dir", why.to_owned());
        }
        self.check_security()?;
        let longest = self.siblings.bytes_max.bytes().max(self.cql.frame_bytes_max.bytes());
        if self.internode.frame_bytes_max.bytes() < longest.saturating_add(FRAME_MARGIN.bytes()) {
            let why = format!(
                "must exceed siblings.bytes_max and cql.frame_bytes_max by at least {FRAME_MARGIN}"
            );
            return refuse("internode.frame_bytes_max", why);
        }
        if self.gc.age_min < Duration::from_secs(1) {
            return refuse("gc.age_min", "must be at least one second".to_owned());
        }
        if self.siblings.warn > self.siblings.max {
            return refuse("siblings.warn", "must not exceed siblings.max".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
