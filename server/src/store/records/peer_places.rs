//! The latest place of each other member, which makes this node a witness of its rollback.
//!
//! Invariant: a place gives way to one of another run only after that run has checked it. So a
//! rolled-back peer cannot erase the evidence by reporting its new state.
//!
//! ```text
//! local: "peer-places/1" -> a map from host id to place report    (postcard)
//! ```

use std::collections::BTreeMap;

use parking_lot::Mutex;
use ring::{HostId, PlaceReport};

use crate::store::commit::WriteTxn;
use crate::store::engine::{Batch, Engine, EngineError, Family};

const KEY: &str = "peer-places/1";

/// The latest places of the peers.
#[derive(Debug)]
pub struct PeerPlaces(Mutex<BTreeMap<HostId, PlaceReport>>);

impl PeerPlaces {
    pub(in crate::store) fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        Ok(Self(Mutex::new(super::read(engine, KEY)?.unwrap_or_default())))
    }

    pub(in crate::store) fn forget(batch: &mut Batch) {
        batch.delete(Family::Local, KEY);
    }

    /// Returns the latest place of a peer.
    pub fn get(&self, host: HostId) -> Option<PlaceReport> {
        self.0.lock().get(&host).copied()
    }

    /// Records a peer's place. Returns `false` and ignores it if the known place is of another run.
    /// The caller must then not rely on what the peer had at that place.
    pub fn note(&self, host: HostId, report: PlaceReport) -> bool {
        self.replace(host, None, report)
    }

    /// Like [`Self::note`], for a run that has checked the place `checked`.
    pub fn replace(&self, host: HostId, checked: Option<PlaceReport>, report: PlaceReport) -> bool {
        let mut places = self.0.lock();
        let known = places.entry(host).or_insert(report);
        if known.place.run == report.place.run {
            known.place.sequence = known.place.sequence.max(report.place.sequence);
            known.generation = known.generation.max(report.generation);
            known.time_us = known.time_us.max(report.time_us);
        } else if checked == Some(*known) {
            *known = report;
        }
        known.place.run == report.place.run
    }

    /// Forgets the hosts that are not members.
    pub fn retain(&self, is_member: impl Fn(HostId) -> bool) {
        self.0.lock().retain(|host, _| is_member(*host));
    }

    /// Stores all places.
    pub fn stage(&self, txn: &mut WriteTxn<'_>) {
        let record = super::encode(&*self.0.lock());
        txn.put(Family::Local, KEY, record);
    }
}

#[cfg(test)]
mod tests {
    use ring::{RunId, RunPosition};

    use super::*;

    #[test]
    fn another_run_replaces_only_the_place_that_it_has_checked() {
        let at = |run, sequence| PlaceReport {
            place: RunPosition { run: RunId(run), sequence },
            generation: 0,
            time_us: 0,
        };
        let places = PeerPlaces(Mutex::default());
        let host = HostId(uuid::Uuid::nil());
        assert!([5, 9, 7].into_iter().all(|sequence| places.note(host, at(1, sequence))));
        assert!(!places.note(host, at(2, 20)));
        assert!(!places.replace(host, Some(at(1, 5)), at(2, 20)));
        assert!(places.replace(host, Some(at(1, 9)), at(2, 20)));
        assert!(!places.note(host, at(1, 10)), "a late message of the earlier run");
        let record = super::super::encode(&*places.0.lock());
        assert_eq!(record, [&[1, 16][..], &[0; 16], &[2, 20, 0, 0]].concat());
    }
}
