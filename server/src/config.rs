//! The configuration of a node: one struct a section, defaults in code, unknown keys refused.
//!
//! Layers, later ones win: defaults, the TOML file, `STARLING_SECTION__KEY` environment variables,
//! `--set section.key=value` flags. [`Config::load`] takes all of them as arguments and reads
//! nothing itself. `conf/starling.toml` shows every key with its default; a test keeps it so.

mod advertise;
mod layers;
mod limits;
mod settings;
mod units;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use schema::WEIGHT;

use serde::{Deserialize, Serialize};

pub use advertise::{Advertise, NotFound};
pub use layers::{ConfigError, Layers};
pub use units::ByteSize;

use crate::faults::Faults;

/// Everything a node can be told.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// What an acknowledgement means.
    pub durability: Durability,
    /// The cluster this node belongs to.
    pub cluster: ClusterConfig,
    /// This node.
    pub node: NodeConfig,
    /// The addresses it listens on.
    pub listen: ListenConfig,
    /// The port of the drivers.
    pub cql: CqlConfig,
    /// The port of the other nodes.
    pub internode: InternodeConfig,
    /// The port of the operators.
    pub admin: AdminConfig,
    /// How long an operation may take.
    pub timeouts: TimeoutConfig,
    /// Defaults of tables.
    pub tables: TableConfig,
    /// Limits on the versions of one row together.
    pub siblings: SiblingConfig,
    /// Limits on what one statement may do.
    pub guardrails: GuardrailConfig,
    /// Who is alive.
    pub gossip: GossipConfig,
    /// What is kept for replicas that are down.
    pub hints: HintConfig,
    /// What a node holds in the place of others.
    pub standin: StandInConfig,
    /// How long the traces of deleted rows are kept.
    pub gc: GcConfig,
    /// How replicas find and mend what differs.
    pub repair: RepairConfig,
    /// How partitions move when nodes come and go.
    pub moves: MovesConfig,
    /// Memory and files of the store.
    pub store: StoreConfig,
    /// The clocks of the cluster.
    pub clock: ClockConfig,
    /// What is kept of requests that clients trace.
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
        return self.testing.into();
        #[cfg(not(feature = "faults"))]
        Faults::NONE
    }
}

/// What an acknowledgement means.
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
    /// `host:port` of the internode ports of 1, 3 or 5 nodes, the same list on every node.
    pub seeds: Vec<String>,
    /// How many equal partitions the ring is cut into; fixed at formation.
    pub partitions: u32,
    /// How many neighbouring partitions have different owners; fixed at formation.
    pub claim_spread: u32,
    /// How many nodes must have registered before the cluster serves; 0: as many as there are seeds.
    pub nodes_min: u32,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            name: "starling".to_owned(),
            seeds: Vec::new(),
            partitions: 256,
            claim_spread: 3,
            nodes_min: 0,
        }
    }
}

impl ClusterConfig {
    /// How many nodes must have registered before the cluster serves.
    pub fn nodes_needed(&self) -> u32 {
        let seeds = u32::try_from(self.seeds.len()).unwrap_or(u32::MAX);
        if self.nodes_min == 0 { seeds.max(1) } else { self.nodes_min }
    }
}

/// This node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeConfig {
    /// The data center it stands in.
    pub datacenter: String,
    /// The rack it stands in.
    pub rack: String,
    /// Where it keeps everything.
    pub data_dir: PathBuf,
    /// How long it may take to hand its rows over and leave when it is told to stop; 0: it stays a member.
    #[serde(with = "units::duration")]
    pub leave_on_stop: Duration,
    /// How many threads serve requests; 0: one for each processor.
    pub threads: u16,
    /// How much it owns beside others.
    pub weight: u16,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            datacenter: "datacenter1".to_owned(),
            rack: "rack1".to_owned(),
            data_dir: PathBuf::from("data"),
            leave_on_stop: Duration::ZERO,
            threads: 0,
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
    /// Where other nodes and clients connect to: an address, an interface or a host; empty: `address`.
    pub advertise: Advertise,
    /// Whether an address other than loopback is allowed, although there is no authentication.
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

/// The port of the drivers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CqlConfig {
    /// The port of the native protocol.
    pub port: u16,
    /// The longest body of a frame.
    pub frame_bytes_max: ByteSize,
    /// How many clients may be connected at once.
    pub connections_max: u32,
    /// How many requests of one connection are processed at once; further ones wait in the socket.
    pub in_flight_max: u32,
    /// How many prepared statements are cached.
    pub prepared_max: u32,
    /// How much memory the requests and responses of all clients may use together. Beyond it large
    /// requests are refused, and the client that reads its responses most slowly is disconnected.
    pub memory_max: ByteSize,
}

impl Default for CqlConfig {
    fn default() -> Self {
        Self {
            port: 9042,
            frame_bytes_max: ByteSize::mib(16),
            connections_max: 10_000,
            in_flight_max: 1_024,
            prepared_max: 10_000,
            memory_max: ByteSize::mib(256),
        }
    }
}

/// The port of the other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct InternodeConfig {
    /// The port that nodes speak to each other on.
    pub port: u16,
    /// The longest frame.
    pub frame_bytes_max: ByteSize,
    /// How many messages may wait for one peer; further ones are refused.
    pub queue_max: u32,
}

impl Default for InternodeConfig {
    fn default() -> Self {
        Self { port: 7000, frame_bytes_max: ByteSize::mib(64), queue_max: 16_384 }
    }
}

/// The port of the operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AdminConfig {
    /// The port of the admin HTTP server.
    pub port: u16,
    /// Where it listens; empty: `listen.address`.
    #[serde(with = "units::optional_address")]
    pub address: Option<IpAddr>,
    /// Further names by which browsers may open it; one that begins with a dot: all names that end so.
    pub hosts: Vec<String>,
}

impl Default for AdminConfig {
    fn default() -> Self {
        Self { port: 7080, address: None, hosts: Vec::new() }
    }
}

/// How long an operation may take.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TimeoutConfig {
    /// A read of one row or one page.
    #[serde(with = "units::duration")]
    pub read: Duration,
    /// A write.
    #[serde(with = "units::duration")]
    pub write: Duration,
    /// A change of the schema or of the members.
    #[serde(with = "units::duration")]
    pub metadata: Duration,
    /// Opening a connection to another node.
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

/// Whether a seed names a port; an IPv6 address stands in brackets before it.
fn has_port(seed: &str) -> bool {
    let is_name = |host: &str| !host.is_empty() && !host.contains(':');
    let is_host = |(host, port): (&str, &str)| is_name(host) && port.parse::<u16>().is_ok();
    seed.parse::<SocketAddr>().is_ok() || seed.rsplit_once(':').is_some_and(is_host)
}

/// The conflict mode of tables that name none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DefaultConflict {
    /// Concurrent writes are kept until a client that has seen them resolves them.
    #[default]
    Siblings,
    /// The latest write is kept.
    Lww,
}

impl DefaultConflict {
    /// As it is written in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Siblings => "siblings",
            Self::Lww => "lww",
        }
    }
}

/// Defaults of tables.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TableConfig {
    /// The conflict mode if neither table nor keyspace sets one.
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
    /// A write that would leave more bytes of columns than this is refused. A row travels as a whole, so this
    /// should be well below `internode.frame_bytes_max`.
    pub bytes_max: ByteSize,
}

impl Default for SiblingConfig {
    fn default() -> Self {
        Self { warn: 25, max: 100, bytes_max: ByteSize::mib(32) }
    }
}

/// Limits on what one statement may do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GuardrailConfig {
    /// How many rows one DELETE of a partition may remove.
    pub delete_rows_max: u32,
    /// How many rows one page may hold, whatever the client asks for.
    pub page_rows_max: u32,
    /// How large a result may be if the client does not use paging.
    pub result_bytes_max: ByteSize,
    /// How many statements one BATCH may have.
    pub batch_statements_max: u32,
    /// How much one BATCH may write: keys and values.
    pub batch_bytes_max: ByteSize,
    /// How many rows, or ranges of rows, the IN relations of one statement may select.
    pub in_max: u32,
    /// More rows, or ranges of rows, that IN relations select are warned of. Here and below 0 switches a limit off.
    pub in_warn: u32,
    /// How many tables the cluster may have without a warning.
    pub tables_warn: u32,
    /// How many tables the cluster may have at all.
    pub tables_max: u32,
    /// How many columns a table may have without a warning.
    pub columns_warn: u32,
    /// How many columns a table may have at all.
    pub columns_max: u32,
    /// How many elements one statement may write into a collection without a warning.
    pub collection_items_warn: u32,
    /// How many elements one statement may write into a collection at all.
    pub collection_items_max: u32,
    /// How much one statement may write into a collection without a warning.
    pub collection_bytes_warn: ByteSize,
    /// How much one statement may write into a collection at all.
    pub collection_bytes_max: ByteSize,
    /// How long a partition key may be without a warning.
    pub partition_key_bytes_warn: ByteSize,
    /// How long a partition key may be at all.
    pub partition_key_bytes_max: ByteSize,
    /// How long a value may be, or an element of a collection without a warning.
    pub value_bytes_warn: ByteSize,
    /// How long a value may be, or an element of a collection at all.
    pub value_bytes_max: ByteSize,
    /// How many rows of one partition a request may read without a warning.
    pub partition_rows_warn: u32,
    /// How many rows of one partition a request may read at all.
    pub partition_rows_max: u32,
    /// How much of one partition a request may read without a warning.
    pub partition_bytes_warn: ByteSize,
    /// How much of one partition a request may read at all.
    pub partition_bytes_max: ByteSize,
    /// How many deleted rows a page may come across without a warning.
    pub deleted_rows_warn: u32,
    /// How many deleted rows a page may come across at all.
    pub deleted_rows_max: u32,
}

impl Default for GuardrailConfig {
    fn default() -> Self {
        Self {
            delete_rows_max: 10_000,
            page_rows_max: 10_000,
            result_bytes_max: ByteSize::mib(64),
            in_max: 10_000,
            batch_statements_max: 10_000,
            batch_bytes_max: ByteSize::mib(4),
            in_warn: 1_000,
            tables_warn: 500,
            tables_max: 0,
            columns_warn: 200,
            columns_max: 0,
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

/// Who is alive.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GossipConfig {
    /// How often a node gossips with some others.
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

/// What is kept for replicas that are down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HintConfig {
    /// No hints are stored for a node that has been down for longer; repair compares its partitions
    /// first when it is back.
    #[serde(with = "units::duration")]
    pub window: Duration,
    /// How many bytes of rows one node sends to one other in a second while it delivers hints.
    pub rate: ByteSize,
}

impl Default for HintConfig {
    fn default() -> Self {
        Self { window: Duration::from_hours(3), rate: ByteSize::mib(16) }
    }
}

/// What a node holds in the place of others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StandInConfig {
    /// A node that holds more for others stops standing in for them.
    pub bytes_max: ByteSize,
}

impl Default for StandInConfig {
    fn default() -> Self {
        Self { bytes_max: ByteSize::mib(1024) }
    }
}

/// How long the traces of deleted rows are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GcConfig {
    /// How long tombstones are kept at least; contexts expire after half of this.
    #[serde(with = "units::duration")]
    pub age: Duration,
}

impl Default for GcConfig {
    fn default() -> Self {
        Self { age: Duration::from_hours(10 * 24) }
    }
}

/// How replicas find and mend what differs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RepairConfig {
    /// The time between two rounds of repair.
    #[serde(with = "units::duration")]
    pub interval: Duration,
    /// How many replicas a node compares itself with at the same time.
    pub concurrency: u32,
    /// How many bytes of rows a node moves in a second, both ways together.
    pub bytes_per_second: ByteSize,
    /// Every row is read from disk this often, to find damage that cached digests hide.
    #[serde(with = "units::duration")]
    pub scrub_interval: Duration,
}

impl Default for RepairConfig {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(10),
            concurrency: 2,
            bytes_per_second: ByteSize::mib(16),
            scrub_interval: Duration::from_hours(24),
        }
    }
}

/// How partitions move when nodes come and go.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MovesConfig {
    /// How many bytes of rows a node copies in a second.
    pub bytes_per_second: ByteSize,
    /// How long no node must have come or gone before copying begins.
    #[serde(with = "units::duration")]
    pub settle: Duration,
}

impl Default for MovesConfig {
    fn default() -> Self {
        Self { bytes_per_second: ByteSize::mib(64), settle: Duration::from_secs(3) }
    }
}

/// Memory and files of the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StoreConfig {
    /// Memory for the caches of the store: a quarter for rows, the rest for blocks of table files.
    pub cache_bytes: ByteSize,
    /// Memory for rows that are in the write-ahead log but not in a table file yet.
    pub memtable_bytes: ByteSize,
    /// Space that must be free on the disk; below it writes are refused, below a quarter of it
    /// deletes too.
    pub reserve_bytes: ByteSize,
    /// How many writes may wait for the commit loop; further ones are refused.
    pub queue_max: u32,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            cache_bytes: ByteSize::mib(256),
            memtable_bytes: ByteSize::mib(64),
            reserve_bytes: ByteSize::mib(64),
            queue_max: 16_384,
        }
    }
}

/// The clocks of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClockConfig {
    /// A clock that differs more than this from a peer's is logged and shown.
    #[serde(with = "units::duration")]
    pub skew_warn: Duration,
    /// A client's timestamp that is further ahead of this node's clock is refused.
    #[serde(with = "units::duration")]
    pub future_max: Duration,
}

impl Default for ClockConfig {
    fn default() -> Self {
        Self { skew_warn: Duration::from_millis(500), future_max: Duration::from_mins(10) }
    }
}

/// What is kept of requests that clients trace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TraceConfig {
    /// How many of them a node keeps that it has coordinated; the oldest go first.
    pub sessions_max: u32,
    /// How much memory they may use, approximately.
    pub bytes_max: ByteSize,
    /// How long each trace is kept.
    #[serde(with = "units::duration")]
    pub age_max: Duration,
    /// Requests that take longer are remembered, whether or not they are traced.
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

/// What a frame between nodes has to hold beside the longest row.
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

    /// The names in the configuration that are known to lead to nodes of this cluster, and those that an
    /// operator allows beside them.
    pub fn own_names(&self) -> impl Iterator<Item = &str> {
        let seeds = self.cluster.seeds.iter();
        let seeds = seeds.filter_map(|seed| Some(seed.rsplit_once(':')?.0));
        let allowed = self.admin.hosts.iter().map(String::as_str);
        self.listen.advertise.name().into_iter().chain(seeds).chain(allowed)
    }

    /// Refuses what cannot work, before anything is opened.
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
        if self.listen.address.is_unspecified() && self.listen.advertise == Advertise::Listen {
            return refuse(
                "listen.advertise",
                format!(
                    "required when listen.address is {}: an address, an interface such as \"eth0\", \
                     or a host name",
                    self.listen.address
                ),
            );
        }
        let admin = self.admin.address.unwrap_or(self.listen.address);
        let open = [self.listen.address, admin].into_iter().find(|address| !address.is_loopback());
        if let Some(open) = open
            && !self.listen.insecure
        {
            let why = format!(
                "{open} is not a loopback address and there is no authentication; pass --insecure \
                 to allow it"
            );
            return refuse("listen.address", why);
        }
        let longest = self.siblings.bytes_max.bytes().max(self.cql.frame_bytes_max.bytes());
        if self.internode.frame_bytes_max.bytes() < longest.saturating_add(FRAME_MARGIN.bytes()) {
            let why = format!(
                "must exceed siblings.bytes_max and cql.frame_bytes_max by at least {FRAME_MARGIN}"
            );
            return refuse("internode.frame_bytes_max", why);
        }
        if self.siblings.warn > self.siblings.max {
            return refuse("siblings.warn", "must not exceed siblings.max".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
