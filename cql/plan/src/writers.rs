//! Names the node that wrote a version, and formats dots and version vectors for people.
//!
//! A version's dot holds a writer id of the replica or stand-in that stamped it. The
//! conditional writes of a table share one actor, which is named `serial`.

use std::net::SocketAddr;

use repair::version::{Actor, Dot, VersionVector};
use ring::StoreId;
use schema::Snapshot;

/// The name of [`Actor::serial`].
const SERIAL: &str = "serial";

/// Maps each member's store id to its internode address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Writers(Vec<(StoreId, SocketAddr)>);

impl Writers {
    /// Builds the map from a metadata snapshot.
    pub(super) fn of(snapshot: &Snapshot) -> Self {
        Self(snapshot.value.members.iter().map(|member| (member.store, member.internode)).collect())
    }

    /// Returns the internode address of the member with this writer id, or the id itself if no
    /// current member has it.
    pub(super) fn name(&self, store: StoreId) -> String {
        if store == Actor::LEGACY_SERIAL.store {
            return SERIAL.to_owned();
        }
        self.address(store).map_or_else(|| store.to_string(), |it| it.to_string())
    }

    /// Formats a dot as `(node,actor epoch):counter`. The node is an IP address, or the first
    /// digits of a store id that no current member has.
    pub(super) fn dot(&self, dot: Dot) -> String {
        let store = dot.actor.store;
        let node = match self.address(store) {
            Some(address) => address.ip().to_string(),
            None if store == Actor::LEGACY_SERIAL.store => SERIAL.to_owned(),
            None => format!("{:08x}", store.0 >> 96),
        };
        format!("({node},{}):{}", dot.actor.epoch, dot.counter)
    }

    /// Formats the entries of a version vector, sorted by node and epoch.
    pub(super) fn dots(&self, vector: &VersionVector) -> Vec<String> {
        let mut dots: Vec<Dot> = vector.dots().collect();
        dots.sort_by_cached_key(|dot| (self.address(dot.actor.store), dot.actor.epoch));
        dots.into_iter().map(|dot| self.dot(dot)).collect()
    }

    /// Formats a version vector on one line.
    pub(super) fn vector(&self, vector: &VersionVector) -> String {
        self.dots(vector).join(" ")
    }

    fn address(&self, store: StoreId) -> Option<SocketAddr> {
        let is_writer = |it: &&(StoreId, _)| it.0 == store || store.is_writer_of(it.0);
        self.0.iter().find(is_writer).map(|(_, address)| *address)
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
        let dot = |store| writers.dot(Dot::first_of(Actor { store: StoreId(store), epoch: 4 }));
        assert_eq!(dot(1), "(127.0.0.1,4):1");
        assert_eq!(dot(0xab << 120), "(ab000000,4):1");
    }

    #[test]
    fn the_shared_actor_of_conditional_writes_has_a_name() {
        let writers = Writers::of(&Fixture::new().snapshot);
        let actor = Actor { epoch: 9, ..Actor::LEGACY_SERIAL };
        assert_eq!(writers.name(actor.store), "serial");
        assert_eq!(writers.dot(Dot::first_of(actor)), "(serial,9):1");
    }
}
