//! Checks which actor rules lose writes in a network of stores that stamp and merge in their commit
//! loops.
//!
//! The runs of one test share the stores, and each run uses its own row.

use std::cell::RefCell;
use std::rc::Rc;

use repair::version::{SafeRule, Siblings, Write};
use schema::RowKey;

use super::network::{CALM, Loss, PLACES, Place, Setting, Verdict, first_failure, run};
use super::rules::{Rule, assert_unsafe_rules_are_caught};
use super::store::{Store, key};

/// A store is replaced by an empty one after this many rows.
const ROWS_MAX: u64 = 1_000;

/// The row of one run in one store.
struct Stored {
    store: Rc<RefCell<Store>>,
    key: RowKey,
    rule: Rule,
}

impl Place for Stored {
    fn row(&self) -> Option<Siblings> {
        self.store.borrow().row(&self.key)
    }

    fn stamp(&mut self, write: Write) -> Siblings {
        let stamped = self.store.borrow_mut().stamp(self.key.clone(), write, self.rule);
        stamped.expect("there are no limits").row
    }

    fn apply(&mut self, row: &Siblings) {
        let applied = self.store.borrow_mut().apply(self.key.clone(), row.clone(), self.rule);
        applied.expect("there are no limits");
    }

    fn fall_back(&mut self, row: Option<Siblings>) {
        let bytes = row.map(|row| row.encode().into());
        self.store.borrow_mut().plant(&self.key, bytes);
    }

    fn renew(&mut self) {
        self.store.borrow_mut().renew();
    }
}

/// Gives every run its own row in the shared stores.
fn places(rule: Rule) -> impl FnMut() -> [Stored; PLACES] {
    let mut row = 0;
    let mut stores = Vec::new();
    move || {
        if row % ROWS_MAX == 0 {
            let new = |number| Rc::new(RefCell::new(Store::new(number)));
            stores = (1..).take(PLACES).map(new).collect();
        }
        row += 1;
        std::array::from_fn(|at| Stored { store: Rc::clone(&stores[at]), key: key(row), rule })
    }
}

fn verdict(seed: u64, rule: Rule, setting: Setting) -> Verdict {
    run(seed, setting, &mut places(rule)())
}

fn assert_nothing_lost(runs: u64, setting: Setting) {
    assert_eq!(first_failure(0..runs, setting, places(&SafeRule)), None);
}

#[test]
fn the_safe_rule_loses_nothing_where_a_row_is_lost() {
    assert_nothing_lost(60_000, Setting { loss: Loss::Row, keeps_ids: true, ..CALM });
}

#[test]
fn the_safe_rule_loses_and_resurrects_nothing_when_rows_are_deleted() {
    let removes = Setting { removes: true, delays: true, keeps_ids: true, ..CALM };
    assert_nothing_lost(40_000, Setting { loss: Loss::Row, ..removes });
}

#[test]
fn the_safe_rule_loses_and_resurrects_nothing_when_tombstones_are_purged() {
    let purges = Setting { removes: true, purges: true, ..CALM };
    assert_nothing_lost(20_000, Setting { loss: Loss::RowNoticed, ..purges });
}

#[test]
fn every_other_rule_loses_or_overlooks_writes() {
    assert_unsafe_rules_are_caught(verdict);
}

#[test]
fn a_rolled_back_store_needs_a_new_id() {
    let unnoticed = Setting { loss: Loss::Updates, ..CALM };
    assert_ne!(verdict(17, &SafeRule, unnoticed).lost, 0);
    assert_nothing_lost(20_000, Setting { loss: Loss::UpdatesNoticed, ..CALM });
}
