//! The second half of a handshake, in which each node lets the other check for a rollback.
//!
//! ```text
//! both send   Hello, the latest place that they know of the peer, (check), their own place
//! ```
//!
//! A node that fails its check closes the connection instead of sending its place.

use futures::StreamExt;
use ring::{HostId, PlaceReport};
use schema::Wait;
use tokio_util::codec::FramedRead;

use super::codec::FrameDecoder;
use super::link::write_head;
use super::{Handshake, Head, Hello, release};
use crate::network::{Reader, Writer};

/// The local node's side of the exchange.
#[async_trait::async_trait]
pub trait PlaceExchange: Send + Sync {
    /// The latest known place of a peer.
    fn known(&self, host: HostId) -> Option<PlaceReport>;

    /// The strictest wait of all tables. The metadata in a rolled-back store may not have it.
    fn wait(&self) -> Wait;

    /// Checks a place that a peer knows of this store, and returns the current one. Returns `None`
    /// if this node must not serve the peer. `epoch` is the peer's metadata epoch.
    async fn check(
        &self,
        presented: Option<PlaceReport>,
        wait: Wait,
        epoch: u64,
    ) -> Option<PlaceReport>;

    /// Whether a peer that may be a copy reports a rollback. It may know a place of another copy.
    fn doubts(&self, peer: &Hello, presented: &PlaceReport) -> bool;

    /// Called when a peer has checked `presented`, and has responded with `report`.
    fn checked(&self, peer: &Hello, presented: Option<PlaceReport>, report: PlaceReport);
}

/// Exchanges places with a peer whose `Hello` had `body`, if both nodes have places. Returns `None`
/// if the connection must be closed.
pub(super) async fn exchange(
    local: &dyn Handshake,
    peer: &Hello,
    body: &[u8],
    frames: &mut FramedRead<Reader, FrameDecoder>,
    writer: &mut Writer,
) -> Option<()> {
    let Some(places) = local.places().filter(|_| release::has_places(body)) else {
        return Some(());
    };
    let known = places.known(peer.host);
    write_head(writer, &Head::KnownPlace(known, places.wait())).await.ok()?;
    let Head::KnownPlace(presented, wait) = frames.next().await?.ok()?.head else { return None };
    if presented.is_some_and(|presented| places.doubts(peer, &presented)) {
        return None;
    }
    let own = places.check(presented, wait, peer.epoch).await?;
    write_head(writer, &Head::OwnPlace(own)).await.ok()?;
    let Head::OwnPlace(report) = frames.next().await?.ok()?.head else { return None };
    places.checked(peer, known, report);
    Some(())
}
