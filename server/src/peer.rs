//! The internode protocol: messages, framing and connections.
//!
//! ```text
//! Peers::call -> Pool -> Link (queue, one connection per peer and class) ~> listen -> Handler
//! ```
//!
//! Invariant: a message is delivered at most once. On a failure, the caller learns whether its
//! request was never sent ([`CallError::NotSent`]) or may have been executed ([`CallError::Lost`]).
//!
//! This module only transports messages. The node supplies a [`Handler`] that executes them.

mod call;
mod codec;
mod compression;
mod counters;
mod forwarded;
pub mod legacy;
mod link;
mod listen;
mod message;
mod places;
mod pool;
mod release;
mod silence;

pub use call::{Call, CallFailure, Peers, decode, encode};
pub use codec::{CodecError, Frame};
pub use compression::CompressionPolicy;
pub use counters::PeerCounters;
pub use forwarded::{ForwardedChange, ForwardedWrite, VersionedChange};
pub use link::{CallError, OnReply, PeerReply};
pub use listen::{Answers, Handler, HandlerStart, Listener};
pub use message::{
    Body, Class, Head, Hello, PROTOCOL, PeerAnswer, PeerRequest, RangeRequest, ReceivedRequest,
    Refusal, RelayRole, RelayedApply, SlicesRequest, TurnRequest,
};
pub use places::PlaceExchange;
pub use pool::{Handshake, Pool, PoolOptions, Target};

pub use crate::row_list::RowList;

#[cfg(test)]
pub(crate) mod tests;
