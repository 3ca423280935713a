//! Clients pipeline writes of one map entry at QUORUM, and messages arrive in any order.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::super::samples::minter;
use super::super::{
    CellEdit, CellWrite, Change, ClientClock, ClientId, Origin, RowEdit, SiblingLimits, Siblings,
    Stamped, Write, WriteWarning, stamp,
};
use super::*;

/// One write and its progress.
#[derive(Default)]
struct Sent {
    origin: Option<Origin>,
    value: Option<Bytes>,
    replica: usize,
    found: Option<Siblings>,
    replaceable: Replaceable,
    is_stamped: bool,
}

impl Sent {
    fn stamp(&self, row: &Siblings, limits: SiblingLimits) -> Result<Stamped, StampError> {
        let cells = CellWrite {
            edits: vec![(1, CellEdit::Element { path: "k".into(), value: self.value.clone() })],
            found: self.found.clone(),
            replaceable: self.replaceable.clone(),
            origin: self.origin,
            ..CellWrite::new(RowEdit::Update, false)
        };
        let write = Write { limits, ..Write::blind(Change::from(cells), 1) };
        stamp(Some(row), &write, &mut minter(self.replica as u128 + 1))
    }

    /// Reads the replica `other`, or stamps, or brings the row to a quorum and starts again.
    fn step(&mut self, rows: &mut [Siblings; 3], other: usize) {
        if self.found.is_none() {
            self.found = Some(rows[other].clone());
        } else if let Ok(stamped) = self.stamp(&rows[self.replica], SiblingLimits::default()) {
            (rows[self.replica], self.is_stamped) = (stamped.row, true);
        } else {
            let [own, other] = rows.get_disjoint_mut([self.replica, other]).unwrap();
            own.merge(other);
            other.merge(own);
            (self.found, self.replaceable) = (None, Replaceable::Covered(own.vector().clone()));
        }
    }
}

/// If the clients share an address, their clocks are a second apart.
fn origin(client: u8, turn: i64, shares_address: bool) -> Origin {
    let behind_us = i64::from(client) * 1_000_000;
    let clock = shares_address.then_some(ClientClock { behind_us, delay_us: 0, is_measured: true });
    let client = ClientId(if shares_address { 0 } else { client.into() });
    Origin { client, timestamp_us: turn - behind_us, arrived_us: 0, clock }
}

/// Returns whether a random run ends with the last write of a client.
fn ends_right(random: &mut TestRng, replaceable: &Replaceable) -> bool {
    let mut below = |bound: usize| random.next_u32() as usize % bound;
    let mut sent = Vec::new();
    let shares_address = below(2) == 0;
    for client in (0..3).take(2 + below(2)) {
        let first = (below(2) == 0).then_some("first");
        let writes = [(Some(1), first), (Some(2), Some("last")), (None, Some("last"))];
        for (turn, value) in writes.into_iter().take(2 + below(4) / 3) {
            sent.push(Sent {
                origin: turn.map(|turn| origin(client, turn, shares_address)),
                value: value.map(Bytes::from),
                replica: below(3),
                replaceable: replaceable.clone(),
                ..Sent::default()
            });
        }
    }
    let mut rows = <[Siblings; 3]>::default();
    while !sent.is_empty() {
        let at = below(sent.len());
        let other = (sent[at].replica + 1 + below(2)) % 3;
        sent[at].step(&mut rows, other);
        sent.retain(|write| !write.is_stamped);
    }
    let [mut row, second, third] = rows;
    row.merge(&second);
    row.merge(&third);
    row.fold().elements(1, 0).any(|(_, cell)| cell.value.as_deref() == Some(b"last"))
}

#[test]
fn a_cell_ends_with_the_last_write_of_a_client_only_under_the_rule() {
    let has_wrong_run = |replaceable| {
        let mut random = TestRng::deterministic_rng(RngAlgorithm::XorShift);
        (0..20_000).any(|_| !ends_right(&mut random, &replaceable))
    };
    assert!(has_wrong_run(Replaceable::All));
    assert!(!has_wrong_run(Replaceable::Unknown));
}

#[test]
fn a_hot_cell_keeps_few_values_and_refuses_no_write() {
    let after_hundred_clients = |bytes_max| {
        let last = (0..100).fold(Stamped::unchanged(Siblings::default()), |before, client| {
            let sent = Sent {
                origin: Some(origin(client, 1, false)),
                value: Some(vec![client; 10_000].into()),
                replaceable: Replaceable::Covered(VersionVector::default()),
                ..Sent::default()
            };
            sent.stamp(&before.row, SiblingLimits { bytes_max, ..SiblingLimits::default() })
                .unwrap()
        });
        (last.row.cells().count(), last.warnings.contains(WriteWarning::Unconfirmed))
    };
    assert_eq!(after_hundred_clients(1 << 20), (KEPT_MAX + 1, false));
    assert_eq!(after_hundred_clients(15_000), (1, true));
}
