//! The Rust client library for Starling. The shell is built on it too.
//!
//! A [`Session`] wraps a session of the `scylla` crate, which provides connection pooling,
//! token-aware routing, prepared statements and paging. There are two ways to access rows:
//!
//! - *As Rust values*: [`Session::table`] returns a handle to a table. [`RowRef::change`] edits a
//!   row and writes only the edit. [`RowRef::read`] returns a row's siblings as [`Versions`].
//!   [`CausalSession`] adds read-your-writes and monotonic reads at any consistency level.
//!   [`TableRef::partition`] and [`TableRef::scan`] read many rows as a stream.
//! - *With statements*: [`Prepared::bind_values`] and [`Session::rows`] take and return Rust values.
//!   [`Session::execute`] uses [`Value`] and [`CqlType`], for types that are known only at run time.
//!
//! [`RowRef::increment`] and [`Session::increment`] add to counters exactly once, despite timeouts.
//!
//! [`TableRef::changes`] follows the change stream of a table.
//!
//! [`Answer::applied`] tells whether a statement with `IF` was applied. [`Session::locks`] provides
//! leases with fencing tokens. [`Session::transact`] changes several rows atomically.
//!
//! A secured cluster needs [`Builder::user`] and [`Builder::tls`], with the Cargo feature `tls`.
//!
//! Consistency levels are [`Consistency`] values. Errors report the coordinator, how many replicas
//! responded and how many were required, whether a failed write may have been applied, and whether
//! it is safe to retry.
//!
//! ```no_run
//! use std::collections::BTreeSet;
//!
//! use starling_driver::{DeserializeRow, SerializeRow, Session, Versions, resolve};
//!
//! async fn example() -> Result<(), Box<dyn std::error::Error>> {
//!     #[derive(Default, DeserializeRow, SerializeRow)]
//!     #[scylla(crate = starling_driver::scylla)]
//!     struct Photo {
//!         #[scylla(default_when_null)]
//!         tags: BTreeSet<String>,
//!     }
//!
//!     let session = Session::builder().contact("127.0.0.1").connect().await?;
//!     let tags = resolve::union_of(|photo: &mut Photo| &mut photo.tags);
//!     let photo = session.table("album.photos").rules(tags).key((7,));
//!     let versions: Versions<Photo> = photo.read().await?;
//!     println!("{} siblings", versions.len());
//!
//!     // Merges the siblings, and writes the edit.
//!     photo.change(|photo: &mut Photo| photo.tags.insert("sea".to_owned())).await?;
//!     Ok(())
//! }
//! ```
//!
//! Use statements for data that has no Rust type:
//!
//! ```no_run
//! use starling_driver::{Consistency, Session, Value};
//!
//! async fn example() -> Result<(), Box<dyn std::error::Error>> {
//!     let session = Session::builder().contact("127.0.0.1").connect().await?;
//!     let read = session.prepare("SELECT context(), v FROM k.t WHERE k = ?").await?;
//!     let answer =
//!         session.execute(read.bind(&[Some(Value::Int(1))])?.at(Consistency::All)).await?;
//!     for row in &answer.rows {
//!         println!("{:?} under {:?}", row.find("v")?, row.find("context()")?);
//!     }
//!     Ok(())
//! }
//! ```

mod answer;
mod balancer;
mod causal;
mod condition;
mod context;
mod error;
mod home;
mod increment;
mod kind;
mod lock;
mod login;
mod pace;
mod policies;
mod request;
pub mod resolve;
mod retry;
mod routes;
mod schema;
mod session;
mod stalls;
mod stream;
mod table;
#[cfg(feature = "tls")]
mod tls;
mod values;
mod versions;

/// The TLS library, for a configuration that [`Tls`] does not cover.
#[cfg(feature = "tls")]
pub use rustls;
/// The underlying driver, re-exported for its derive macros, policies and value types. The derives
/// expect a crate named `scylla`. If your application does not depend on it, add
/// `#[scylla(crate = starling_driver::scylla)]` to your type.
pub use scylla;
pub use scylla::deserialize::row::DeserializeRow;
pub use scylla::serialize::row::SerializeRow;
pub use scylla::{DeserializeRow, SerializeRow};
/// Values, types and consistency levels.
pub use types;
pub use types::{Consistency, CqlType, Value};

pub use answer::{Answer, Column, Coordinator, ReadError, Row};
pub use causal::{CausalSession, Token, TokenError};
pub use context::{Context, ContextError};
pub use error::{BindError, ConnectError, ExecuteError, ServerError, ServerErrorKind};
pub use increment::{Increment, IncrementError, PreparedIncrement};
pub use lock::{Holder, Lease, LockError, Locks};
pub use request::{Prepared, Request};
pub use resolve::Resolve;
pub use schema::{ConflictMode, KeyColumn, Schema, Table};
pub use session::{Builder, Pages, Session};
pub use stream::RowStream;
pub use table::{
    Change, ChangePosition, ChangesRef, Event, EventKind, Latest, Outcome, RangeRef, Removal,
    RowRef, TableError, TableRef, Transact, TransactOnce, Transaction, TypedRow,
};
#[cfg(feature = "tls")]
pub use tls::{Tls, TlsError, TlsFailure};
pub use versions::Versions;

/// Compiles the examples of the manual's page about the driver.
#[cfg(all(doctest, feature = "tls"))]
#[doc = include_str!("../../docs/reference/driver.md")]
struct ManualExamples;

/// Compiles the examples of the manual's page about locks.
#[cfg(doctest)]
#[doc = include_str!("../../docs/how-to/locks.md")]
struct LockExamples;
