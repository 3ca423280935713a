//! Identifies the node that wrote a version, for `writenode()` and `system_views.conflicts`.
//!
//! A version's dot holds the store id of the replica or stand-in that stamped it.

use std::borrow::Cow;

use ring::StoreId;
use schema::Snapshot;

/// Maps each member's store id to its internode address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Writers(Vec<(StoreId, String)>);

impl Writers {
    /// Builds the map from a metadata snapshot.
    pub(super) fn of(snapshot: &Snapshot) -> Self {
        let members = snapshot.value.members.iter();
        Self(members.map(|member| (member.store, member.internode.to_string())).collect())
    }

    /// Returns the internode address of the member with this store id, or the id itself if no
    /// current member has it.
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
    fn a_non_member_store_is_named_by_its_id() {
        let writers = Writers::of(&Fixture::new().snapshot);
        assert_eq!(writers.name(StoreId(1)), "127.0.0.1:7000");
        assert_eq!(writers.name(StoreId(99)), StoreId(99).to_string());
    }
}
