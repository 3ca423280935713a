//! Decides when the CQL port opens.
//!
//! A node that must be initialized first serves only a temporary port on loopback.
//!
//! Invariant: until the initializer has succeeded, the CQL port is closed and the node is unready.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::sync::oneshot;

use super::environment::Threads;
use super::jobs::Jobs;
use super::parts::NodeParts;
use crate::cluster::Phase;
use crate::front::Front;
use crate::network::{ListenSocket, Network, Purpose};

/// How long a connection waits for a starting node. Most drivers give up after five seconds.
const HOLD_MAX: Duration = Duration::from_secs(3);

/// How often a new node checks whether it can be initialized.
const MEMBER_POLL: Duration = Duration::from_millis(10);

/// Receives the temporary port once the node can execute statements.
pub type Initializer = oneshot::Sender<InitPort>;

/// The temporary CQL port of a node that is being initialized.
#[derive(Debug)]
pub struct InitPort {
    /// Its address.
    pub address: SocketAddr,
    /// Closes it, and opens the configured port.
    pub done: oneshot::Sender<()>,
}

/// The first CQL port of a node.
pub(super) struct ClientPort {
    network: Arc<dyn Network>,
    socket: Box<dyn ListenSocket>,
    initializer: Option<Initializer>,
}

impl ClientPort {
    pub(super) async fn bind(
        network: Arc<dyn Network>,
        configured: SocketAddr,
        initializer: Option<Initializer>,
    ) -> Result<Self> {
        let temporary = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let address = if initializer.is_some() { temporary } else { configured };
        let socket = listen(network.as_ref(), address).await?;
        Ok(Self { network, socket, initializer })
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.initializer.is_some()
    }
}

impl NodeParts {
    /// Starts the job that accepts clients.
    pub(super) fn serve_clients(&self, jobs: &mut Jobs, front: Arc<Front>, port: ClientPort) {
        let cluster = Arc::clone(&self.cluster);
        let phase = Arc::clone(&self.phase);
        let anti_entropy = Arc::clone(&self.anti_entropy);
        let configured = self.config.cql_bind();
        let pauses = self.introduction.pauses.watch();
        // Correctness does not depend on the hold, so the simulation skips it to test the node
        // in its most fragile state.
        let waits = matches!(self.threads, Threads::Own { .. });
        let hold = if waits { HOLD_MAX } else { Duration::ZERO };
        jobs.start_fallible("clients", async move {
            let ClientPort { network, mut socket, initializer } = port;
            if let Some(initializer) = initializer {
                while **phase.load() != Phase::Member || anti_entropy.fence().is_up() {
                    tokio::time::sleep(MEMBER_POLL).await;
                }
                let (done, is_done) = oneshot::channel();
                // An initializer that fails or has ended stops the node.
                _ = initializer.send(InitPort { address: socket.address()?, done });
                tokio::select! {
                    biased;
                    () = Arc::clone(&front).serve(socket, pauses.clone(), hold) => return Ok(()),
                    Ok(()) = is_done => {}
                }
                socket = listen(network.as_ref(), configured).await?;
                cluster.set_initializing(false);
            }
            front.serve(socket, pauses, hold).await;
            Ok(())
        });
    }
}

async fn listen(network: &dyn Network, address: SocketAddr) -> Result<Box<dyn ListenSocket>> {
    let socket = network.listen(address, Purpose::Clients).await;
    socket.with_context(|| format!("cannot listen on {address}"))
}
