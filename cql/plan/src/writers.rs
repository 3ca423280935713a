//! Which node wrote a version.
//!
//! A version lies under the dot of the replica or stand-in that stamped it, whose store is that of a
//! member. Callers: `answer` for `writenode()`, `system` for the rows with siblings. Pure.

use std::borrow::Cow;

use ring::StoreId;
use schema::Snapshot;

/// The stores of the members, and where the members are.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Writers(Vec<(StoreId, String)>);

impl Writers {
    /// Those of one state of the cluster.
    pub(super) fn of(snapshot: &Snapshot) -> Self {
        let members = snapshot.value.members.iter();
        Self(members.map(|member| (member.store, member.internode.to_string())).collect())
    }

    /// Who stamped under a store id: a member's internode address, or the id itself where it is that
    /// of none now.
    pub(super) fn name(&self, store: StoreId) -> Cow<'_, str> {
        let is_writer = |it: &&(StoreId, _)| it.0 == store || store.is_of_batches_of(it.0);
        match self.0.iter().find(is_writer) {
            Some((_, address)) => address.into(),
            None => store.to_string().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn a_store_of_no_member_is_named_by_its_id() {
        let writers = Writers::of(&Fixture::new().snapshot);
        assert_eq!(writers.name(StoreId(1)), "127.0.0.1:7000");
        assert_eq!(writers.name(StoreId(99)), StoreId(99).to_string());
    }
}
