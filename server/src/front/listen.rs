//! Accepting connections of drivers.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt;
use tokio::io::AsyncWriteExt;
use wire::{ErrorKind, ErrorReply, ReplyWriter};

use super::session::Session;
use super::{Front, FrontCounters};
use crate::network::{Connection, Listening};

impl Front {
    /// Accepts connections until the node drains, one task for each.
    #[expect(clippy::disallowed_methods, reason = "one task a connection")]
    pub async fn serve(self: Arc<Self>, port: Box<dyn Listening>) {
        loop {
            let accepted = tokio::select! {
                biased;
                () = self.draining.cancelled() => return,
                accepted = port.accept() => accepted,
            };
            let Ok(Connection { reader, mut writer, peer }) = accepted else {
                // Out of file descriptors, or the like: connections that end make room.
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            };
            if self.dismissed.load().is_cancelled() {
                continue;
            }
            let place = Arc::clone(&self.places).try_acquire_owned();
            let Ok(place) = place else {
                FrontCounters::count(&self.counters.connections_refused);
                // What does not fit into the buffer of a new connection at once is not waited for.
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

/// What a client is told that comes when there is no place for one more. It has asked nothing yet, and drivers
/// look for the answer to their first request on the first stream.
fn refusal() -> BytesMut {
    let mut frame = BytesMut::new();
    let text = "too many clients are connected to this node: see cql.connections_max";
    ReplyWriter::new(&mut frame, 0).error(&ErrorReply::new(ErrorKind::Overloaded, text));
    frame
}
