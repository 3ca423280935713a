//! The CQL connections that may send requests, with their roles.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use plan::ConnectedClient;
use schema::Snapshot;
use schema::access::{Actor, Password, Proof};
use security::ClientCertificate;
use tokio_util::sync::CancellationToken;

use super::proofs::{HeldProof, Proofs};
use crate::cluster::Cluster;

/// The admitted CQL connections of a node.
#[derive(Debug, Default)]
pub struct Clients(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    connections: BTreeMap<u64, Entry>,
    next: u64,
}

#[derive(Debug)]
struct Entry {
    client: ConnectedClient,
    proofs: Arc<Proofs>,
    /// Whether it has logged in with a password that is derived from a secret.
    is_derived: bool,
    /// The certificate that it has logged in with, instead of a password.
    certificate: Option<ClientCertificate>,
    close: CancellationToken,
}

/// Keeps a connection listed until it is dropped.
#[derive(Debug)]
pub struct Registration(Arc<Clients>, u64);

impl Clients {
    /// Lists a connection that was just admitted. `close` is cancelled when its client may no longer
    /// do anything.
    pub fn register(
        self: &Arc<Self>,
        client: ConnectedClient,
        proofs: Arc<Proofs>,
        certificate: Option<ClientCertificate>,
        close: CancellationToken,
        cluster: &Cluster,
    ) -> Registration {
        // The lock comes first, so that `close_revoked` sees the entry or this sees its metadata.
        let (mut state, snapshot) = (self.0.lock(), cluster.snapshot());
        let is_derived = proofs.contains(&Proof::Password(Password::Derived));
        let entry = Entry { client, proofs, is_derived, certificate, close };
        if snapshot.is_some_and(|it| entry.is_revoked(&it)) {
            entry.close.cancel();
        }
        state.next += 1;
        let number = state.next;
        state.connections.insert(number, entry);
        Registration(Arc::clone(self), number)
    }

    /// Passes the password that is about to replace `current` on to the connections of `actor` from
    /// `address`.
    pub fn pass_on(&self, actor: &Actor, address: IpAddr, current: &Proof, next: &Proof) {
        for Entry { client, proofs, .. } in self.0.lock().connections.values() {
            if client.actor == *actor && client.address.ip().to_canonical() == address {
                proofs.expect(current, HeldProof { proof: next.clone(), is_inherited: true });
            }
        }
    }

    /// Returns the connections, for `system_views.clients`.
    pub fn all(&self) -> Vec<ConnectedClient> {
        self.0.lock().connections.values().map(|entry| entry.client.clone()).collect()
    }

    /// Returns each identity's newest connected certificate, the soonest to expire first. A
    /// connection outlives its certificate, so short-lived and expired ones say nothing about the
    /// client, and are left out.
    pub(super) fn certificates(&self, now: Duration) -> Vec<ClientCertificate> {
        let (state, mut newest) = (self.0.lock(), BTreeMap::new());
        let all = state.connections.values().filter_map(|entry| entry.certificate.as_ref());
        for certificate in
            all.filter(|it| !it.validity.is_short_lived() && it.validity.includes(now))
        {
            let known = newest.entry(&certificate.identity).or_insert(certificate);
            *known = std::cmp::max_by_key(*known, certificate, |it| it.validity.until);
        }
        let mut newest: Vec<_> = newest.into_values().cloned().collect();
        newest.sort_by_key(|it| it.validity.until);
        newest
    }

    /// How many connections have not logged in.
    pub(super) fn anonymous_count(&self) -> u64 {
        let is_anonymous = |entry: &&Entry| entry.client.actor == Actor::Anonymous;
        self.0.lock().connections.values().filter(is_anonymous).count() as u64
    }

    /// Closes the connections whose role was dropped, has lost LOGIN or has had its sessions ended,
    /// and the anonymous ones if the cluster no longer allows them. Their requests are refused in
    /// any case. Also closes those whose identity was dropped.
    pub(super) fn close_revoked(&self, snapshot: &Snapshot) {
        self.close_if(|entry| entry.is_revoked(snapshot));
    }

    /// Closes the connections that may have logged in with the password of a removed secret.
    pub(super) fn close_derived(&self) {
        self.close_if(|entry| entry.is_derived);
    }

    fn close_if(&self, applies: impl Fn(&Entry) -> bool) {
        for entry in self.0.lock().connections.values().filter(|entry| applies(entry)) {
            entry.close.cancel();
        }
    }
}

impl Entry {
    fn is_revoked(&self, snapshot: &Snapshot) -> bool {
        let (actor, identities) = (&self.client.actor, &snapshot.value.access.identities);
        let is_dropped = |it: &ClientCertificate| {
            identities.get(&it.identity).map(String::as_str) != actor.role()
        };
        snapshot.rights.of(actor).is_err() || self.certificate.as_ref().is_some_and(is_dropped)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.0.lock().connections.remove(&self.1);
    }
}
