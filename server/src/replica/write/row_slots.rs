//! Holds the new state of each row that a mutation changes.
//!
//! A mutation may name a row several times, and in any order. Its keys are compared once, in a
//! sort. They usually arrive in order, so that is cheaper than a lookup in a map for each change.

use bytes::Bytes;
use smallvec::{SmallVec, smallvec};

/// One slot for each distinct key of a list.
pub(super) struct RowSlots<T> {
    /// For each key of the list, its index in `slots`.
    indexes: SmallVec<[usize; 1]>,
    /// In key order.
    slots: Vec<Option<T>>,
}

impl<T> RowSlots<T> {
    /// Creates empty slots for `keys`.
    pub(super) fn of<'k>(keys: impl Iterator<Item = &'k Bytes>) -> Self {
        let mut sorted: SmallVec<[(&Bytes, usize); 64]> = keys.zip(0..).collect();
        sorted.sort_unstable();
        let mut indexes: SmallVec<[usize; 1]> = smallvec![0; sorted.len()];
        let mut slots = Vec::with_capacity(sorted.len());
        for equal in sorted.chunk_by(|one, next| one.0 == next.0) {
            for (_, nth) in equal {
                indexes[*nth] = slots.len();
            }
            slots.push(None);
        }
        Self { indexes, slots }
    }

    /// Returns the slot of the list's `nth` key.
    pub(super) fn slot(&mut self, nth: usize) -> &mut Option<T> {
        &mut self.slots[self.indexes[nth]]
    }

    /// Returns the values in key order.
    pub(super) fn into_values(self) -> impl Iterator<Item = T> {
        self.slots.into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn slots_behave_like_a_map(
            changes in prop::collection::vec((0..40_u8, any::<Option<u32>>()), 0..100),
        ) {
            let keys: Vec<Bytes> = changes.iter().map(|(key, _)| vec![*key].into()).collect();
            let mut slots = RowSlots::of(keys.iter());
            let mut map = BTreeMap::new();
            for (nth, (key, value)) in changes.into_iter().enumerate() {
                let expected = map.insert(key, value).flatten();
                prop_assert_eq!(std::mem::replace(slots.slot(nth), value), expected);
            }
            prop_assert!(slots.into_values().eq(map.into_values().flatten()));
        }
    }
}
