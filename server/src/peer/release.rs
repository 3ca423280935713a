//! Keeps nodes of the releases before 0.1.7 from completing a handshake. Once the upgrade is
//! finished, 0.1.7 is refused too.
//!
//! All releases have the same [`PROTOCOL`](super::PROTOCOL). Those after 0.1.4 name themselves in
//! the body of their [`Hello`].
//!
//! Invariant: no request passes between this node and such a release. Each connection is checked
//! anew, so an upgraded node is never refused for what it ran before.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::AsyncWriteExt;

use super::{Body, Handshake, Head, Hello, codec, encode};
use crate::network::Writer;

/// The first byte of the body of this node's `Hello`: its release, 8 for 0.2.0. The second byte is
/// 1 if the node exchanges [places](super::places).
/// Its [site](super::compression) follows, if it reads compressed frames.
const RELEASE: u8 = 8;

/// The oldest release that this one works with.
const PREVIOUS: u8 = 7;

/// Sends this node's `Hello`.
pub(super) async fn write_hello(
    writer: &mut Writer,
    local: &dyn Handshake,
    hello: Hello,
) -> io::Result<()> {
    let flags = Bytes::from(vec![RELEASE, local.places().is_some().into()]);
    let site = local.compression().map(|policy| encode(&policy.site)).unwrap_or_default();
    let mut out = BytesMut::new();
    codec::write(&Head::Hello(hello), &Body::from_iter([flags, site]), &mut out);
    writer.write_all(&out).await
}

/// Adds what the body of a received `Hello` says about its sender's release.
pub(super) fn with_release(hello: Hello, body: &[u8]) -> Hello {
    Hello { is_previous_release: body.first() == Some(&PREVIOUS), ..hello }
}

/// Whether the sender of a `Hello` with this body exchanges places.
pub(super) fn has_places(body: &[u8]) -> bool {
    body.get(1) == Some(&1)
}

/// Whether this node compresses its frames to the sender of a `Hello` with this body.
pub(super) fn compresses(local: &dyn Handshake, body: &[u8]) -> bool {
    // This ignores what a later release may append.
    let site = body.get(2..).and_then(|rest| postcard::from_bytes(rest).ok());
    local.compression().zip(site).is_some_and(|(policy, site)| policy.covers(&site))
}

/// Checks the release of a peer that has sent `hello` with `body`. The error is the reason to refuse
/// it.
pub(super) fn check(local: &dyn Handshake, hello: &Hello, body: &[u8]) -> Result<(), String> {
    let peer = hello.internode;
    let is_supported = body.first().is_some_and(|release| *release >= PREVIOUS);
    let refusal = if !is_supported {
        Some(format!(
            "{peer} runs a release before 0.1.7: upgrade all nodes to 0.1.7 first, or stop all \
             nodes and then upgrade them; see docs/how-to/upgrade.md"
        ))
    } else if hello.is_previous_release && local.is_upgraded() {
        Some(format!(
            "{peer} runs 0.1.7, but all members of this cluster have run 0.2.0, so there is no way \
             back: upgrade that node; see docs/how-to/upgrade.md"
        ))
    } else {
        None
    };
    local.checked_release(peer, refusal.as_deref());
    refusal.map_or(Ok(()), Err)
}
