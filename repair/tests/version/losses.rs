//! Shows which writes each actor rule loses in a simulated network of in-memory rows.

use ring::StoreId;

use super::histories::Epochs;
use super::network::{CALM, Loss, PLACES, Place, Setting, Verdict, first_failure, run};
use super::rules::{CAUGHT, Rule, assert_unsafe_rules_are_caught};
use super::version::{Change, Minter, SafeRule, Siblings, Write, apply, stamp};

/// A row in memory.
struct Bare {
    row: Option<Siblings>,
    minter: Minter<Epochs, Rule>,
}

impl Bare {
    fn places(rule: Rule) -> [Self; PLACES] {
        std::array::from_fn(|number| {
            let store = StoreId(u128::try_from(number).expect("a small number") << 64);
            Self { row: None, minter: Minter { store, epochs: Epochs(0), rule } }
        })
    }
}

impl Place for Bare {
    fn row(&self) -> Option<Siblings> {
        self.row.clone()
    }

    fn stamp(&mut self, write: Write) -> Siblings {
        let stamped = stamp(self.row.as_ref(), &write, &mut self.minter).expect("no limits");
        if stamped.changed {
            self.row = Some(stamped.row.clone());
        }
        stamped.row
    }

    fn apply(&mut self, row: &Siblings) {
        let applied = apply(self.row.as_ref(), row, false, &mut self.minter);
        assert_eq!(applied.changed, self.row.as_ref() != Some(&applied.row));
        self.row = Some(applied.row);
    }

    fn fall_back(&mut self, row: Option<Siblings>) {
        self.row = row;
    }

    fn renew(&mut self) {
        self.minter.store.0 += 1;
    }
}

/// A row whose deletions record only the client's context and mint no dot. No context can refer to
/// such a deletion.
struct Dotless(Bare);

impl Dotless {
    fn places() -> [Self; PLACES] {
        Bare::places(&SafeRule).map(Self)
    }
}

impl Place for Dotless {
    fn row(&self) -> Option<Siblings> {
        self.0.row()
    }

    fn stamp(&mut self, write: Write) -> Siblings {
        if write.change != Change::Remove {
            return self.0.stamp(write);
        }
        let row = self.0.row().unwrap_or_default();
        let mut vector = row.vector().clone();
        vector.join(&write.context);
        let mut versions = row.versions().to_vec();
        versions.retain(|version| !write.context.covers(version.dot));
        let row = Siblings::from_parts(vector, versions, 0).expect("the row stays valid");
        self.0.row = Some(row.clone()).filter(|row| !row.is_unwritten());
        row
    }

    fn apply(&mut self, row: &Siblings) {
        self.0.apply(row);
    }

    fn fall_back(&mut self, row: Option<Siblings>) {
        self.0.fall_back(row);
    }

    fn renew(&mut self) {
        self.0.renew();
    }
}

fn verdict(seed: u64, rule: Rule, setting: Setting) -> Verdict {
    run(seed, setting, &mut Bare::places(rule))
}

fn assert_nothing_lost(runs: u64, rule: Rule, setting: Setting) {
    assert_eq!(first_failure(0..runs, setting, || Bare::places(rule)), None);
}

#[test]
fn the_safe_rule_loses_nothing_where_a_row_is_lost() {
    let setting = Setting { loss: Loss::Row, delays: true, keeps_ids: true, ..CALM };
    assert_nothing_lost(100_000, &SafeRule, setting);
}

#[test]
fn the_safe_rule_loses_and_resurrects_nothing_when_rows_are_removed() {
    let calm = Setting { removes: true, delays: true, ..CALM };
    assert_nothing_lost(20_000, &SafeRule, calm);
    assert_nothing_lost(100_000, &SafeRule, Setting { loss: Loss::Row, keeps_ids: true, ..calm });
}

#[test]
fn the_safe_rule_loses_and_resurrects_nothing_when_tombstones_are_purged() {
    let lossy = Setting { loss: Loss::Row, removes: true, purges: true, keeps_ids: true, ..CALM };
    assert_nothing_lost(100_000, &SafeRule, lossy);
}

#[test]
fn every_other_rule_loses_or_overlooks_writes() {
    assert_unsafe_rules_are_caught(verdict);
}

#[test]
fn removals_without_a_dot_are_overlooked_though_nothing_fails() {
    // The replicas converge, but a client that reads before then sees the row that it deleted.
    let setting = Setting { removes: true, ..CALM };
    let dotless = run(0, setting, &mut Dotless::places());
    assert_ne!(dotless.overlooked, 0);
    assert_eq!((dotless.lost, dotless.risen), (0, 0));
    assert_eq!(verdict(0, &SafeRule, setting), Verdict::default());
}

#[test]
fn no_rule_loses_anything_where_every_loss_brings_a_new_store_id() {
    let noticed = Setting { loss: Loss::RowNoticed, ..CALM };
    assert_nothing_lost(10_000, &SafeRule, noticed);
    for caught in &CAUGHT {
        assert_nothing_lost(10_000, caught.rule, noticed);
    }
}

#[test]
fn a_store_that_falls_back_to_an_earlier_state_needs_a_new_id() {
    // The row still has an entry for this store, so even the safe rule continues that counter.
    let unnoticed = Setting { loss: Loss::Updates, ..CALM };
    assert_ne!(verdict(17, &SafeRule, unnoticed).lost, 0);
    assert_nothing_lost(100_000, &SafeRule, Setting { loss: Loss::UpdatesNoticed, ..CALM });
}
