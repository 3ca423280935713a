//! Operator commands, which use the admin port of one node.
//!
//! Each command sends its requests to a single node. The node responds with JSON, which `--json`
//! prints unchanged.

mod advice;
mod backup;
mod cancel;
mod cpu;
mod erase;
mod hints;
mod http;
mod members;
mod names;
mod outcome;
mod repair;
mod repository;
mod restore;
mod ring;
mod rotation;
mod secure;
mod seed;
mod sessions;
mod status;
mod throttle;
mod view;

use std::sync::Arc;

use parking_lot::Mutex;
use shell::Exit;
use shell::common::access::{Access, AccessArgs};
use shell::common::host::Host;
use shell::common::screen::{data, note};

pub(crate) use cpu::{cpu_seconds, unreachable_nodes};
use http::AdminError;
pub(crate) use secure::cut_off_by;

pub use backup::{BackupArgs, backup};
pub use cancel::{CancelArgs, cancel};
pub use erase::{EraseArgs, erase};
pub use hints::{HintsArgs, hints};
pub use members::{LeaveArgs, RemoveArgs, StayArgs, leave, remove, stay};
pub use repair::{RepairArgs, repair};
pub use restore::{
    FetchTable, OpenBackup, ReplayOrder, RestoreArgs, StoredPiece, StoredRows, UnreadableBackup,
    remove_abandoned_restores, restore,
};
pub use ring::{RingArgs, ring};
pub use secure::{SecureArgs, secure};
pub use seed::{SeedArgs, seed};
pub use sessions::{SessionsArgs, sessions};
pub use status::{StatusArgs, status};
pub use view::{ViewArgs, view};

/// The node that commands contact without `--host`.
pub(crate) const DEFAULT_HOST: &str = "127.0.0.1";

/// Options shared by all admin commands.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct AdminArgs {
    /// The node to contact.
    #[arg(long, value_name = "HOST[:PORT]", default_value = DEFAULT_HOST)]
    host: Host,
    /// Print the node's JSON response.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    options: AccessArgs,
    /// The access of the last request, so that a command prompts and falls back only once.
    #[arg(skip)]
    access: Arc<Mutex<Option<Access>>>,
}

impl AdminArgs {
    /// Returns the options for contacting `host` with an access that is already resolved.
    fn new(host: Host, access: Access) -> Self {
        let access = Arc::new(Mutex::new(Some(access)));
        Self { host, json: false, options: AccessArgs::default(), access }
    }
}

/// The options of an admin command without other arguments, which also takes its node as one.
#[derive(Debug, Clone, clap::Args)]
struct NodeArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// The node to contact, instead of `--host`.
    #[arg(value_name = "HOST[:PORT]", conflicts_with = "host")]
    node: Option<Host>,
}

impl NodeArgs {
    fn admin(&self) -> AdminArgs {
        let host = self.node.as_ref().unwrap_or(&self.admin.host).clone();
        AdminArgs { host, ..self.admin.clone() }
    }
}

/// Prints the warnings of a node.
fn warn(warnings: &[String]) {
    for warning in warnings {
        note(&format!("warning: {warning}"));
    }
}

/// Prints a response or its error, and returns the exit status.
fn ended(answer: Result<String, AdminError>) -> Exit {
    let text = match answer {
        Ok(text) => text,
        Err(error) => {
            note(&error.to_string());
            return error.exit();
        }
    };
    match data(&text) {
        Ok(()) => Exit::Done,
        Err(_) => Exit::Failed,
    }
}
