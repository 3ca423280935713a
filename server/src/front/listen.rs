//! The accept loop of the CQL port.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt;
use tokio::io::AsyncWriteExt;
use wire::{ErrorKind, ErrorReply, ReplyWriter};

use super::session::Session;
use super::{Front, FrontCounters};
use crate::network::{Connection, ListenSocket};

impl Front {
    /// Accepts connections until the node drains, and spawns one task for each.
    #[expect(clippy::disallowed_methods, reason = "one task per connection")]
    pub async fn serve(self: Arc<Self>, port: Box<dyn ListenSocket>) {
        loop {
            let accepted = tokio::select! {
                biased;
                () = self.draining.cancelled() => return,
                accepted = port.accept() => accepted,
            };
            let Ok(Connection { reader, mut writer, peer }) = accepted else {
                // The process may be out of file descriptors. Wait for connections to close.
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            };
            if self.is_dismissed() {
                continue;
            }
            let place = Arc::clone(&self.places).try_acquire_owned();
            let Ok(place) = place else {
                FrontCounters::count(&self.counters.connections_refused);
                // Best effort: send only what fits into the socket buffer without waiting.
                writer.write_all(&refusal()).now_or_never();
                continue;
            };
            FrontCounters::count(&self.counters.connections);
            let session = Session::new(Arc::clone(&self), reader, writer, peer.ip());
            tokio::spawn(async move {
                let _place = place;
                session.run().await;
            });
        }
    }
}

/// Encodes the error for a client that exceeds the connection limit. No request has been read yet,
/// so it uses stream 0, on which drivers expect their first reply.
fn refusal() -> BytesMut {
    let mut frame = BytesMut::new();
    let text = "too many clients are connected to this node: see cql.connections_max";
    ReplyWriter::new(&mut frame, 0).error(&ErrorReply::new(ErrorKind::Overloaded, text));
    frame
}
