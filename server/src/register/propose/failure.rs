//! Explains a failed proposal. The proposer knows seeds by store id, but people know addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ring::StoreId;
use ring::register::ProposeError;

use super::{Proposals, ProposeFailure};

impl Proposals {
    /// Converts the proposer's error, and names the seeds that caused it. `addresses` locates
    /// stores that belong to no member.
    pub(super) fn explain(
        &self,
        error: &ProposeError,
        addresses: &BTreeMap<StoreId, SocketAddr>,
    ) -> ProposeFailure {
        let (label, stores) = match error {
            ProposeError::NoAgreement { silent, .. } => ("not answering", silent.clone()),
            ProposeError::GivenUp { .. } => ("seeds down", self.down_acceptors()),
            ProposeError::SeedsDiffer { store, .. } | ProposeError::SeedsLost { store, .. } => {
                ("reported by", vec![*store])
            }
            _ => ("", Vec::new()),
        };
        let mut names: Vec<_> = stores.iter().map(|it| self.seed_name(*it, addresses)).collect();
        names.sort();
        let why = if names.is_empty() {
            error.to_string()
        } else {
            format!("{error} ({label}: {})", names.join(", "))
        };
        ProposeFailure::NoAgreement { why, may_have_applied: error.may_have_applied() }
    }

    fn down_acceptors(&self) -> Vec<StoreId> {
        let (Some(snapshot), alive) = (self.cluster.snapshot(), self.cluster.alive()) else {
            return Vec::new();
        };
        let live = || snapshot.value.members.iter().filter(|member| alive.contains(&member.host));
        let acceptors = snapshot.value.acceptors.now().as_slice().iter().copied();
        acceptors.filter(|store| live().all(|member| member.store != *store)).collect()
    }

    fn seed_name(&self, store: StoreId, addresses: &BTreeMap<StoreId, SocketAddr>) -> String {
        let of_member = self.cluster.snapshot().and_then(|snapshot| {
            let member = snapshot.value.members.iter().find(|member| member.store == store)?;
            Some(snapshot.node_name(member.host))
        });
        let known = of_member.or_else(|| addresses.get(&store).map(SocketAddr::to_string));
        known.unwrap_or_else(|| format!("the lost store {store}"))
    }
}
