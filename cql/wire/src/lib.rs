//! The server side of the CQL native protocol, versions 4 and 5.
//!
//! [`FrameCodec`] splits the bytes of a connection into [`Frame`]s. Each contains a decoding error
//! or one [`Request`], whose strings and values are slices of the receive buffer. [`ReplyWriter`]
//! appends responses to an output buffer, so that one write can send many.
//!
//! In version 5, [`SegmentReader`] and [`SegmentWriter`] sit between these and the connection.
//!
//! Invariants:
//!
//! - No client input makes this crate panic.
//! - Memory use grows with the bytes received, never with a length or count that they declare.
//! - A malformed request gets one error response. The connection is closed only if the start of the
//!   next frame cannot be found.
//!
//! ```
//! # use starling_wire as wire;
//! use bytes::BytesMut;
//! use tokio_util::codec::Decoder;
//! use wire::{ErrorKind, ErrorReply, FrameCodec, ReplyWriter, Request};
//!
//! let mut codec = FrameCodec::new(16 << 20);
//! let mut received = BytesMut::from(&[4, 0, 0, 7, 5, 0, 0, 0, 0][..]); // OPTIONS on stream 7.
//! let mut replies = BytesMut::new();
//! while let Some(frame) = codec.decode(&mut received)? {
//!     let writer = ReplyWriter::new(&mut replies, frame.stream);
//!     match frame.request {
//!         Ok(Request::Options) => writer.supported("3.4.7"),
//!         Ok(_) => writer.error(&ErrorReply::new(ErrorKind::Protocol, "STARTUP comes first")),
//!         Err(error) => writer.error(&error.into()),
//!     }
//! }
//! assert_eq!(replies[..5], [0x84, 0, 0, 7, 6]); // SUPPORTED on stream 7.
//! # Ok::<(), wire::FramingError>(())
//! ```
//!
//! Specification: Apache Cassandra, *Native protocol*, versions 4 and 5. The crate is pure: it has
//! no async code, clock or I/O.

#[cfg(test)]
mod client;
mod columns;
mod compress;
mod error;
mod event;
mod frame;
#[cfg(test)]
mod fuzz;
mod login;
mod notation;
mod reply;
mod request;
mod segment;
mod value;
mod version;

pub use columns::{ColumnSpec, Columns};
pub use compress::{Compression, CompressionError};
pub use error::{ErrorCode, ErrorKind, ErrorReply, FailureReason, WriteType};
pub use event::{Event, EventKind, Schema, SchemaChange, StatusChange, TopologyChange};
pub use frame::{Frame, FrameCodec, FramingError};
pub use login::{AuthToken, TokenError};
pub use reply::{CellWriter, Cells, Prepared, ReplyWriter, RowsHead, RowsWriter};
pub use request::{
    Batch, BatchKind, BatchStatement, Execute, Overrides, Prepare, Query, QueryParams, Request,
    RequestError, Startup, Statement,
};
pub use segment::{SegmentReader, SegmentWriter};
pub use value::{BoundValue, Value, Values};
pub use version::Version;
