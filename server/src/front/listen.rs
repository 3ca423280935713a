//! The accept loop of the CQL port.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt;
use tokio::io::AsyncWriteExt;
use tokio::sync::OwnedSemaphorePermit;
use wire::{ErrorKind, ErrorReply, ReplyWriter};

use super::Front;
use super::session::{Arrival, Session};
use crate::auth::{Accepted, PendingConnections, Security, Ticket};
use crate::cluster::Phase;
use crate::network::{Connection, ListenSocket, PauseWatch};

/// How often a held connection checks whether the node serves clients.
const HOLD_POLL: Duration = Duration::from_millis(20);

impl Front {
    /// Accepts connections until the node drains, and spawns one task for each. While the node
    /// starts, each connection waits up to `hold` before it is served or refused.
    #[expect(clippy::disallowed_methods, reason = "one task per connection")]
    pub async fn serve(
        self: Arc<Self>,
        port: Box<dyn ListenSocket>,
        mut pauses: PauseWatch,
        hold: Duration,
    ) {
        let (pending_max, audit) = (self.parts.config.cql.pending_max, &self.parts.audit);
        let pending = PendingConnections::up_to(pending_max, "CQL", Arc::clone(audit));
        let mut hearing = pin!(self.hear_members().fuse());
        loop {
            let accepted = tokio::select! {
                biased;
                () = self.draining.cancelled() => return,
                () = &mut hearing, if !hold.is_zero() => continue,
                accepted = pauses.accept(port.as_ref()) => accepted,
            };
            let Ok(mut connection) = accepted else {
                // The process may be out of file descriptors. Wait for connections to close.
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            };
            if self.is_dismissed() {
                continue;
            }
            let pauses = pauses.clone();
            let front = Arc::clone(&self);
            if let Some(security) = self.parts.security.clone() {
                let ticket = pending.enter(connection.peer.ip());
                tokio::spawn(front.serve_secured(security, connection, ticket, pauses, hold));
                continue;
            }
            match self.take_place() {
                Ok(place) => {
                    let Connection { reader, writer, peer, input } = connection;
                    let arrival =
                        Arrival { place: Some(place), input, pauses, ..Arrival::from(peer) };
                    tokio::spawn(async move {
                        front.hold_while_starting(hold).await;
                        Session::new(front, reader, writer, arrival).run().await;
                    });
                }
                Err(error) => {
                    // No request has been read yet. Drivers expect their first reply on stream 0.
                    let mut frame = BytesMut::new();
                    ReplyWriter::new(&mut frame, 0).error(&error);
                    // Best effort: send only what fits into the socket buffer without waiting.
                    connection.writer.write_all(&frame).now_or_never();
                }
            }
        }
    }

    /// Takes one of the `cql.connections_max` places.
    pub(super) fn take_place(&self) -> Result<OwnedSemaphorePermit, ErrorReply> {
        let Ok(place) = Arc::clone(&self.places).try_acquire_owned() else {
            self.counters.connections_refused.increment();
            let text = "too many clients are connected to this node: see cql.connections_max";
            return Err(ErrorReply::new(ErrorKind::Overloaded, text));
        };
        self.counters.connections.increment();
        Ok(place)
    }

    /// Waits for the metadata, and then for the first heartbeats of the members.
    async fn hear_members(&self) {
        let clock = self.parts.clock.as_ref();
        while self.parts.cluster.snapshot_with_liveness(clock).await.is_none() {
            tokio::time::sleep(HOLD_POLL).await;
        }
        self.has_heard_members.store(true, Ordering::Relaxed);
    }

    /// Waits up to `limit` until the node serves clients. Many programs connect as soon as the port
    /// is open, and drivers do not repeat a refused STARTUP.
    async fn hold_while_starting(&self, limit: Duration) {
        let is_starting = || {
            let is_blocked =
                matches!(**self.parts.phase.load(), Phase::Registering { obstacle: Some(_) });
            let has_heard = self.has_heard_members.load(Ordering::Relaxed);
            let is_ready = has_heard && self.serving().is_some();
            !(is_ready || is_blocked || self.is_dismissed())
        };
        let deadline = self.parts.clock.now() + limit;
        while is_starting() && self.parts.clock.now() < deadline {
            tokio::time::sleep(HOLD_POLL).await;
        }
    }

    /// Serves a connection of a node with a secret. `ticket` limits it until it is admitted.
    async fn serve_secured(
        self: Arc<Self>,
        security: Arc<Security>,
        connection: Connection,
        ticket: Arc<Ticket>,
        pauses: PauseWatch,
        hold: Duration,
    ) {
        let serve = async {
            let Some(Accepted { connection, is_tls, certificate }) =
                Box::pin(security.accept_client(connection)).await
            else {
                return;
            };
            let Connection { reader, writer, peer, input } = connection;
            let ticket = Some(Arc::clone(&ticket));
            let arrival = Arrival { peer, is_tls, certificate, input, pauses, ticket, place: None };
            self.hold_while_starting(hold).await;
            Box::pin(Session::new(self, reader, writer, arrival).run()).await;
        };
        ticket.limit(serve).await;
    }
}
