//! Keeps nodes of the releases before 0.1.4 from completing a handshake.
//!
//! All releases have the same [`PROTOCOL`](super::PROTOCOL). Those after 0.1.4 name themselves in
//! the body of their [`Hello`], which the others ignore. A peer that sends no body is probed on a
//! second connection, with a `Hello` of [`Class::LargeRows`]. Release 0.1.4 responds to it. Earlier
//! ones cannot decode it, and close that connection.
//!
//! Invariant: no request passes between this node and such a release. Each connection is checked
//! anew, so an upgraded node is never refused for what it ran before.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use tokio::io::AsyncWriteExt;

use super::link::frames;
use super::{Body, Class, CodecError, Frame, Handshake, Head, Hello, codec, encode};
use crate::network::{Connection, Writer};

/// The first byte of the body of this node's `Hello`: its release. 0.1.4 was the fourth. The second
/// byte is 1 if the node exchanges [places](super::places).
/// Its [site](super::compression) follows, if it reads compressed frames.
const RELEASE: u8 = 6;

/// The size limit of the response to a probe.
const HELLO_BYTES_MAX: usize = 64 << 10;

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

/// Checks the release of the peer at `address`, which has sent `hello` with `body`. The error is the
/// reason to refuse it. Returns `None` if the probe has failed.
pub(super) async fn check(
    local: &dyn Handshake,
    address: SocketAddr,
    hello: &Hello,
    body: &[u8],
) -> Option<Result<(), String>> {
    let peer = hello.internode;
    let is_supported = !body.is_empty()
        || hello.class == Class::LargeRows
        || Box::pin(probe(local, address, hello)).await?
        // A node that is stopping closes the connection too, but accepts no further one.
        || Box::pin(probe(local, address, hello)).await?;
    let refusal = (!is_supported).then(|| {
        format!(
            "{peer} runs a release before 0.1.4: upgrade all nodes to 0.1.4 first, or stop all \
             nodes and then upgrade them"
        )
    });
    local.checked_release(peer, refusal.as_deref());
    Some(refusal.map_or(Ok(()), Err))
}

/// Returns whether the peer accepts a connection for large rows.
async fn probe(local: &dyn Handshake, address: SocketAddr, peer: &Hello) -> Option<bool> {
    let network = local.network()?;
    let Connection { reader, mut writer, .. } = match local.security() {
        Some(security) => security.dial(network, address, peer.class.name()).await.ok()?.connection,
        None => network.connect(address, peer.class.name()).await.ok()?,
    };
    write_hello(&mut writer, local, local.hello(Class::LargeRows)).await.ok()?;
    match frames(reader, HELLO_BYTES_MAX).next().await {
        Some(Ok(Frame { head: Head::Hello(hello), .. })) if hello.host == peer.host => Some(true),
        None => Some(false),
        // This is how TLS reports a closed connection.
        Some(Err(CodecError::Io(error))) if error.kind() == ErrorKind::UnexpectedEof => Some(false),
        Some(_) => None,
    }
}
