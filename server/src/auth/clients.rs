//! The CQL connections that may send requests, with their roles.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use plan::ConnectedClient;
use schema::Snapshot;
use schema::access::{Actor, Password};
use tokio_util::sync::CancellationToken;

/// The admitted CQL connections of a node.
#[derive(Debug, Default)]
pub struct Clients(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Each connection, with the token that closes it.
    connections: BTreeMap<u64, (ConnectedClient, CancellationToken)>,
    next: u64,
}

/// Keeps a connection listed until it is dropped.
#[derive(Debug)]
pub struct Registration(Arc<Clients>, u64);

impl Clients {
    /// Lists a connection. `close` is cancelled when its client may no longer do anything.
    pub fn register(
        self: &Arc<Self>,
        client: ConnectedClient,
        close: CancellationToken,
    ) -> Registration {
        let mut state = self.state();
        state.next += 1;
        let number = state.next;
        state.connections.insert(number, (client, close));
        Registration(Arc::clone(self), number)
    }

    /// Returns the connections, for `system_views.clients`.
    pub fn all(&self) -> Vec<ConnectedClient> {
        self.state().connections.values().map(|(client, _)| client.clone()).collect()
    }

    /// How many connections have not logged in.
    pub(super) fn anonymous_count(&self) -> u64 {
        let is_anonymous = |(client, _): &&(ConnectedClient, _)| client.actor == Actor::Anonymous;
        self.state().connections.values().filter(is_anonymous).count() as u64
    }

    /// Closes the connections whose role was dropped or has lost LOGIN, and the anonymous ones if
    /// the cluster no longer allows them. Their requests are refused in any case.
    pub(super) fn close_revoked(&self, snapshot: &Snapshot) {
        for (client, close) in self.state().connections.values() {
            if snapshot.rights.of(&client.actor).is_err() {
                close.cancel();
            }
        }
    }

    /// Closes the connections that may have logged in with the password of a removed secret.
    pub(super) fn close_derived(&self, snapshot: &Snapshot) {
        for (client, close) in self.state().connections.values() {
            let role = client.actor.role().and_then(|name| snapshot.value.access.roles.get(name));
            if role.is_some_and(|role| role.password == Password::Derived) {
                close.cancel();
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.state().connections.remove(&self.1);
    }
}
