//! Finds the tables that differ between two replicas, without a request per table.
//!
//! The tables form a hash tree. At depth `d`, a *group* holds the tables whose ids end in the same
//! `d` hexadecimal digits, so the only group at depth 0 is the root. The initiator sends the
//! digests of the groups of one depth, and splits those that differ. The peer keeps no state.
//!
//! A table may have no digest, for example because it is being written. A group with such a table
//! equals no other group.
//!
//! Invariant: a table counts as equal only if both replicas have the same digest for it.
//!
//! Cost: one digest if nothing differs, and up to 16 per depth for each table that differs. 1 000
//! tables need a depth of 3. [`exchange`](crate::exchange) then repairs the tables that differ.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::exchange::ResponseMismatch;
use crate::merkle::{BucketDigest, Digest};

/// The number of bits of a table id that each depth adds.
const LEVEL_BITS: u32 = 4;

/// The digest of each table by table id, or `None` if the table has no digest.
pub type TableDigests = BTreeMap<u32, Option<Digest>>;

/// The initiator's digests of some groups of one depth.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupDigests {
    /// The depth of the groups.
    pub depth: u8,
    /// The digests, by the digits in which the ids of the group's tables end.
    pub digests: BTreeMap<u32, Digest>,
}

/// The initiator's state for one comparison.
#[derive(Debug)]
pub struct SummaryOp {
    /// The tables that are not known to be equal or to differ.
    open: TableDigests,
    depth: u8,
    equal: BTreeSet<u32>,
}

/// Returns the digest of one epoch of a table in `partitions`. `roots` has the Merkle roots of
/// these ring partitions in ascending order, and may leave out the empty ones.
pub fn table_digest(table_epoch: u32, partitions: &[u16], roots: &[(u16, Digest)]) -> Digest {
    let mut scope = table_epoch.to_be_bytes().to_vec();
    scope.extend(partitions.iter().flat_map(|number| number.to_be_bytes()));
    let mut content = Vec::new();
    for (number, root) in roots.iter().filter(|(_, root)| *root != Digest::ZERO) {
        content.extend_from_slice(&number.to_be_bytes());
        content.extend_from_slice(root.as_bytes());
    }
    Digest::of_row(&scope, &content)
}

impl GroupDigests {
    /// Returns the group that a table belongs to at this depth.
    pub fn group_of(&self, table: u32) -> u32 {
        group_of(table, self.depth)
    }

    /// Whether a table belongs to one of these groups.
    pub fn contains(&self, table: u32) -> bool {
        self.digests.contains_key(&self.group_of(table))
    }

    /// Returns the peer's response: those of these groups that have the same digest in `tables`.
    pub fn equal_in(&self, tables: &TableDigests) -> BTreeSet<u32> {
        let own = Self::of(tables, self.depth).digests;
        let equal = self.digests.iter().filter(|(group, digest)| own.get(group) == Some(digest));
        equal.map(|(group, _)| *group).collect()
    }

    /// Returns the groups of `tables` in which every table has a digest.
    fn of(tables: &TableDigests, depth: u8) -> Self {
        let digest = |members: Vec<u32>| {
            let mut digest = BucketDigest::default();
            for table in members {
                digest.push(Digest::of_row(&table.to_be_bytes(), tables[&table]?.as_bytes()));
            }
            Some(digest.finish())
        };
        let groups = groups(tables, depth).into_iter();
        let digests = groups.filter_map(|(group, members)| Some((group, digest(members)?)));
        Self { depth, digests: digests.collect() }
    }
}

impl SummaryOp {
    /// Starts comparing `tables`.
    pub fn new(tables: TableDigests) -> Self {
        Self { open: tables, depth: 0, equal: BTreeSet::new() }
    }

    /// Returns the next request, or `None` if the comparison is complete.
    pub fn next_request(&mut self) -> Option<GroupDigests> {
        while !self.open.is_empty() {
            let request = GroupDigests::of(&self.open, self.depth);
            if !request.digests.is_empty() {
                return Some(request);
            }
            self.descend(&BTreeSet::new());
        }
        None
    }

    /// Handles the peer's response to `request`.
    ///
    /// # Errors
    /// [`ResponseMismatch`] if the response names a group that was not in the request.
    pub fn on_reply(
        &mut self,
        request: &GroupDigests,
        equal: &BTreeSet<u32>,
    ) -> Result<(), ResponseMismatch> {
        if !equal.iter().all(|group| request.digests.contains_key(group)) {
            return Err(ResponseMismatch);
        }
        self.descend(equal);
        Ok(())
    }

    /// Returns the tables that are known to be equal on both replicas.
    pub fn into_equal(self) -> BTreeSet<u32> {
        self.equal
    }

    /// Closes the groups that are equal or cannot be split, and moves to the next depth.
    fn descend(&mut self, equal: &BTreeSet<u32>) {
        for (group, members) in groups(&self.open, self.depth) {
            let is_equal = equal.contains(&group);
            if is_equal || members.len() == 1 {
                for table in &members {
                    self.open.remove(table);
                }
            }
            if is_equal {
                self.equal.extend(members);
            }
        }
        self.depth += 1;
    }
}

fn group_of(table: u32, depth: u8) -> u32 {
    table & !u32::MAX.checked_shl(u32::from(depth) * LEVEL_BITS).unwrap_or(0)
}

/// Returns the table ids of each group, ascending.
fn groups(tables: &TableDigests, depth: u8) -> BTreeMap<u32, Vec<u32>> {
    let mut groups: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for table in tables.keys() {
        groups.entry(group_of(*table, depth)).or_default().push(*table);
    }
    groups
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    fn digest(byte: u8) -> Digest {
        Digest::from_bytes([byte; 16])
    }

    /// Returns the equal tables, and the number of digests in each request.
    fn compare(mine: &TableDigests, theirs: &TableDigests) -> (BTreeSet<u32>, Vec<usize>) {
        let (mut op, mut sent) = (SummaryOp::new(mine.clone()), Vec::new());
        while let Some(request) = op.next_request() {
            sent.push(request.digests.len());
            op.on_reply(&request, &request.equal_in(theirs)).unwrap();
        }
        (op.into_equal(), sent)
    }

    #[test]
    fn the_cost_depends_on_the_tables_that_differ() {
        let mine: TableDigests = (0..1_000).map(|table| (table, Some(digest(1)))).collect();
        let (equal, sent) = compare(&mine, &mine);
        assert_eq!((equal.len(), sent), (1_000, vec![1]));
        let mut theirs = mine.clone();
        theirs.extend([(7, Some(digest(2))), (500, None)]);
        let (equal, sent) = compare(&mine, &theirs);
        assert_eq!((equal.len(), sent), (998, vec![1, 16, 32, 7]));
    }

    #[test]
    fn a_table_digest_is_stable_and_covers_its_scope() {
        let roots = [(3, digest(1))];
        let known = table_digest(1, &[2, 3], &roots);
        let content = [&[0, 3][..], &[1; 16]].concat();
        assert_eq!(known, Digest::of_row(&[0, 0, 0, 1, 0, 2, 0, 3], &content));
        assert_eq!(known, table_digest(1, &[2, 3], &[(2, Digest::ZERO), roots[0]]));
        assert_ne!(known, table_digest(2, &[2, 3], &roots));
        assert_ne!(known, table_digest(1, &[3], &roots));
    }

    #[test]
    fn a_group_digest_is_stable() {
        let mut expected = BucketDigest::default();
        expected.push(Digest::of_row(&[0, 0, 0, 0x12], &[1; 16]));
        let groups = GroupDigests::of(&[(0x12, Some(digest(1))), (0x13, None)].into(), 1);
        assert_eq!(groups.digests, [(2, expected.finish())].into());
    }

    #[test]
    fn a_response_about_a_group_without_a_digest_is_rejected() {
        let mut op = SummaryOp::new([(1, None), (2, Some(digest(1)))].into());
        let request = op.next_request().unwrap();
        assert_eq!(op.on_reply(&request, &[1].into()), Err(ResponseMismatch));
    }

    fn table_ids() -> impl Strategy<Value = u32> {
        (0..40_u32, 0..3_u32).prop_map(|(low, high)| low | high << 30)
    }

    fn digests() -> impl Strategy<Value = Option<Digest>> {
        proptest::option::weighted(0.9, (0..2_u8).prop_map(digest))
    }

    proptest! {
        #[test]
        fn exactly_the_tables_with_equal_digests_are_found(
            tables in btree_map(table_ids(), (digests(), digests()), 0..60),
            unknown_here in btree_map(table_ids(), digests(), 0..3),
        ) {
            let mine: TableDigests = tables.iter().map(|(id, (mine, _))| (*id, *mine)).collect();
            let mut theirs: TableDigests = tables.iter().map(|(id, (_, it))| (*id, *it)).collect();
            let equal = tables.iter().filter(|(_, (mine, it))| mine.is_some() && mine == it);
            let equal: BTreeSet<u32> = equal.map(|(id, _)| *id).collect();
            prop_assert_eq!(&compare(&mine, &theirs).0, &equal);
            // A peer with newer metadata has more tables. They may hide equality, but never fake
            // it.
            theirs.extend(unknown_here.into_iter().filter(|(id, _)| !mine.contains_key(id)));
            prop_assert!(compare(&mine, &theirs).0.is_subset(&equal));
        }
    }
}
