//! The admin HTTP port: readiness, metrics, and this node's view of the cluster as JSON.
//!
//! ```text
//! GET  / /console/… /api/console/…                see `admin/console`
//!      /live /ready /metrics /api/status /api/ring /api/epochs /api/hints /api/repair
//!      /api/digests /api/view /api/view/NAME      views are the tables of system_views
//!      /api/hints?cluster=true /api/repair/pairs?table=k.t      gathered from all members
//! POST /api/seed/replace {"old": store, "new": store}
//!      /api/seed/set     {"nodes": [node, ..]}
//!      /api/seed/reform  {"stores": [store, ..]}
//!      /api/seed/adopt   {"id": id}
//!      /api/seed/discard {}
//!      /api/cancel       {"id": statement}
//!      /api/repair       {"table": "k.t", "preview": bool}
//!      /api/erase        {"table": [keyspace, table]}         GET shows its progress
//!      /api/members/leave, remove, stay
//!                        {"node": host id or address, "dry_run": bool, "accept_loss": bool}
//!      /api/backup, /api/backup/…, /api/restore/…             see `admin/backup`
//!      /api/secure/…                                          see `admin/secure`
//!      /api/sessions/end {"role": name}                       see `admin/sessions`
//! ```
//!
//! `admin/access` decides who may send which request. The handlers may read any component. They
//! change the cluster only through the metadata register and the replicas' normal merge path.

mod access;
mod audited;
mod authorization;
mod backup;
mod cancel;
mod console;
mod dropped;
mod erase;
mod events;
mod guard;
mod hints;
mod http;
mod listen;
mod members;
mod metrics;
mod moves;
mod observer;
mod outage;
mod repair;
mod repair_pairs;
mod replicas;
mod restore;
mod restore_roles;
mod secure;
mod sessions;
mod status;
mod views;

pub use console::Console;
pub use guard::AllowedHosts;
pub use listen::serve;
pub use observer::observe;
pub use status::AdminState;
pub use views::Views;
