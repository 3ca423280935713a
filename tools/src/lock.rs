//! `starling lock`: runs a command while it holds a lock.
//!
//! ```text
//! acquire -> start the command -> renew until it exits -> release -> its exit status
//!                                   \-> lease lost: SIGTERM, then SIGKILL -> status 76
//! ```
//!
//! The command gets the fencing token, because it may outlive the lease if this process is paused
//! or killed.

mod child;

use std::convert::Infallible;
use std::ffi::OsString;
use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::Duration;

use driver::{ExecuteError, Holder, Lease, LockError, Locks, ServerErrorKind, Session, TableError};
use shell::Exit;
use shell::common::access::{AccessArgs, AccessError};
use shell::common::clock::now;
use shell::common::host::{CQL_PORT, Host};
use shell::common::screen::note;
use tokio::time::{sleep, timeout, timeout_at};

use self::child::Supervised;

const DEFAULT_KEYSPACE: &str = "starling_locks";
const DEFAULT_TABLE: &str = "starling_locks.locks";

/// The replication factor of the default keyspace, if the cluster has that many nodes.
const REPLICATION_FACTOR: usize = 3;

/// The longest wait for the release. After that, the lock is left to expire.
const RELEASE_LIMIT: Duration = Duration::from_secs(15);

/// When a waiting command first reads who holds the lock, and how often it does so afterwards.
const REPORT_AFTER: Duration = Duration::from_millis(200);
const REPORT_EVERY: Duration = Duration::from_secs(5);

/// The exit status if another client holds the lock.
const HELD: u8 = 75;
/// The exit status if the command was terminated because the lease was lost.
const LOST: u8 = 76;
/// The exit statuses if the command cannot be started, as in a Unix shell.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// `starling lock`.
#[derive(Debug, Clone, clap::Args)]
pub struct LockArgs {
    /// The name of the lock.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: String,
    /// The command and its arguments. `STARLING_TOKEN` holds the fencing token.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    /// The duration of the lease, at least 2s. It is renewed while the command runs.
    #[arg(long, value_name = "DURATION", default_value = "30s",
          value_parser = humantime::parse_duration)]
    ttl: Duration,
    /// Give up if the lock is still held after this time; 0s tries once. By default there is no
    /// limit.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    wait: Option<Duration>,
    /// The table of locks. It is created if necessary, and so is the default keyspace.
    #[arg(long, value_name = "KEYSPACE.TABLE", default_value = DEFAULT_TABLE)]
    table: String,
    /// Remove `STARLING_PASSWORD` from the command's environment.
    #[arg(long)]
    withhold_password: bool,
    /// A contact point for CQL; may be repeated. The other nodes are discovered automatically.
    #[arg(long, value_name = "HOST[:PORT]", default_value = "127.0.0.1")]
    host: Vec<Host>,
    #[command(flatten)]
    access: AccessArgs,
}

/// Why the command did not run to its end.
#[derive(Debug, thiserror::Error)]
enum RunError {
    #[error(transparent)]
    Connect(#[from] AccessError),
    #[error(transparent)]
    TableName(#[from] TableError),
    #[error("cannot create the table of locks: {0}")]
    Create(ExecuteError),
    #[error("cannot acquire the lock: {0}")]
    Acquire(#[from] LockError),
    #[error("another client holds the lock{}", .0.map(|it| format!(": {it}")).unwrap_or_default())]
    Held(Option<Holder>),
    #[error("cannot run {}: {error}", program.display())]
    Start { program: OsString, error: io::Error },
    #[error("the command was terminated, because {0}")]
    Lost(LeaseEnd),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Why a lease could not be kept.
#[derive(Debug, thiserror::Error)]
enum LeaseEnd {
    #[error("the lease was lost")]
    Lost,
    #[error("the lease was not renewed in time")]
    Expired,
    #[error("the lease could not be renewed: {0}")]
    Failed(LockError),
}

/// Runs `starling lock`.
pub fn lock(args: &LockArgs) -> Exit {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = runtime.map_err(RunError::from).and_then(|it| it.block_on(run(args)));
    outcome.unwrap_or_else(|error| {
        note(&format!("lock {}: {error}", args.name));
        error.exit()
    })
}

async fn run(args: &LockArgs) -> Result<Exit, RunError> {
    let hosts: Vec<_> = args.host.iter().map(|host| host.at(CQL_PORT)).collect();
    let (session, access) = args.access.resolve()?.connect(Session::builder(), &hosts).await?;
    access.warn_if_anonymous(&session);
    let mut lease = acquire(&session, args).await?;
    let outcome = run_under(&mut lease, args).await;
    if !matches!(outcome, Err(RunError::Lost(_))) {
        let warn = |why: &str| note(&format!("warning: lock {}: {why}", args.name));
        match timeout(RELEASE_LIMIT, lease.release()).await {
            Ok(Ok(())) => {}
            Ok(Err(LockError::Lost)) => warn("the lease was lost before it was released"),
            Ok(Err(error)) => warn(&format!("the release failed, so it will expire: {error}")),
            Err(_) => warn("the release timed out, so it will expire"),
        }
    }
    outcome
}

/// Acquires the lock. Creates the table only if it is missing, so that a role needs no permission
/// to create it.
async fn acquire<'s>(session: &'s Session, args: &LockArgs) -> Result<Lease<'s>, RunError> {
    let locks = session.locks(&args.table)?;
    let address = own_address(session).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    let (locks, wait) = (locks.signed(address), args.wait.unwrap_or(Duration::MAX));
    let acquire = async || {
        tokio::select! {
            biased;
            acquired = locks.acquire(&args.name, args.ttl, wait) => acquired,
            never = report_holders(&locks, &args.name, address) => match never {},
        }
    };
    let lease = match acquire().await {
        Err(LockError::NotApplied(ExecuteError::Server(error)))
            if error.kind == ServerErrorKind::Invalid =>
        {
            if args.table == DEFAULT_TABLE {
                create_default_keyspace(session).await.map_err(RunError::Create)?;
            }
            locks.create_table().await.map_err(RunError::Create)?;
            acquire().await?
        }
        acquired => acquired?,
    };
    let Some(mut lease) = lease else {
        return Err(RunError::Held(locks.holder(&args.name).await.ok().flatten()));
    };
    // After a slow acquisition, too little of the lease may be left to renew it in time.
    if lease.expires_at() < now() + args.ttl / 3 {
        lease.renew().await?;
    }
    Ok(lease)
}

/// Says whom the command waits for, whenever that changes.
async fn report_holders(locks: &Locks<'_>, name: &str, own: IpAddr) -> Infallible {
    let is_own = |it: &Holder| {
        it.process == Some(std::process::id()) && it.address.is_none_or(|address| address == own)
    };
    let mut reported = None;
    sleep(REPORT_AFTER).await;
    loop {
        // The acquisition reports the errors.
        if let Ok(Some(holder)) = locks.holder(name).await
            && !is_own(&holder)
            && reported.replace(holder) != Some(holder)
        {
            note(&format!("lock {name}: waiting for {holder}"));
        }
        sleep(REPORT_EVERY).await;
    }
}

/// Returns the IPv4 address from which this machine reaches the cluster. It sends no packet.
fn own_address(session: &Session) -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    let cluster = session.scylla().get_cluster_state();
    let node = &cluster.get_nodes_info().first()?.address;
    socket.connect((node.ip(), node.port())).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

async fn create_default_keyspace(session: &Session) -> Result<(), ExecuteError> {
    let nodes = session.scylla().get_cluster_state().get_nodes_info().len();
    let create = format!(
        "CREATE KEYSPACE IF NOT EXISTS {DEFAULT_KEYSPACE} WITH replication = \
         {{'class': 'SimpleStrategy', 'replication_factor': {}}}",
        nodes.min(REPLICATION_FACTOR)
    );
    session.execute(create).await.map(drop)
}

/// Runs the command until it exits or the lease ends.
async fn run_under(lease: &mut Lease<'_>, args: &LockArgs) -> Result<Exit, RunError> {
    let (program, arguments) = args.command.split_first().expect("clap requires a command");
    let child = Supervised::start(program, arguments, lease.token(), args.withhold_password);
    let mut child = child.map_err(|error| RunError::Start { program: program.clone(), error })?;
    tokio::select! {
        biased;
        status = child.wait() => Ok(Exit::Status(status?)),
        end = keep(lease) => {
            // The nodes free the lock this long after the lease has ended here.
            child.terminate((args.ttl / 10).max(Duration::from_secs(1))).await?;
            Err(RunError::Lost(end))
        }
    }
}

/// Renews the lease whenever a third of its remaining time has passed. Returns when that fails.
async fn keep(lease: &mut Lease<'_>) -> LeaseEnd {
    loop {
        let expires_at = lease.expires_at();
        sleep(expires_at.saturating_duration_since(now()) / 3).await;
        match timeout_at(expires_at.into(), lease.renew()).await {
            Ok(Ok(())) => {}
            Ok(Err(LockError::Lost)) => return LeaseEnd::Lost,
            Ok(Err(error)) => return LeaseEnd::Failed(error),
            Err(_) => return LeaseEnd::Expired,
        }
    }
}

impl RunError {
    fn exit(&self) -> Exit {
        match self {
            Self::Connect(error) => error.exit(),
            Self::TableName(_) | Self::Acquire(LockError::Ttl(_)) => Exit::Usage,
            Self::Held(_) => Exit::Status(HELD),
            Self::Lost(_) => Exit::Status(LOST),
            Self::Start { error, .. } if error.kind() == io::ErrorKind::NotFound => {
                Exit::Status(NOT_FOUND)
            }
            Self::Start { .. } => Exit::Status(NOT_EXECUTABLE),
            Self::Create(_) | Self::Acquire(_) | Self::Io(_) => Exit::Failed,
        }
    }
}
