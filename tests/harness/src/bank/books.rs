//! What the bank's clients were told, and the comparison of its tables with that.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Context as _, Result, ensure};

pub(super) const ACCOUNTS: usize = 13;
pub(super) const OPENING_BALANCE: i64 = 100;

/// Money stays within a branch. Most transfers are among these accounts.
pub(super) const BUSY: Range<usize> = 0..10;

/// These accounts change rarely enough that a read and its `CHECK` often meet the same balances.
pub(super) const QUIET: Range<usize> = 10..ACCOUNTS;

#[derive(Debug, Clone, Copy)]
pub(super) struct Transfer {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) amount: i64,
}

#[derive(Debug, Default)]
pub(super) struct Books {
    /// The index of an entry is the id of its transfer.
    entries: Vec<Entry>,
    /// The ids in the order in which their clients have learned the outcome.
    answered: Vec<usize>,
}

#[derive(Debug)]
struct Entry {
    client: usize,
    transfer: Transfer,
    /// What the client was told.
    is_done: Option<bool>,
}

impl Books {
    /// Returns the id of a new transfer.
    pub(super) fn begin(&mut self, client: usize, transfer: Transfer) -> usize {
        self.entries.push(Entry { client, transfer, is_done: None });
        self.entries.len() - 1
    }

    pub(super) fn answer(&mut self, id: usize, is_done: bool) {
        self.entries[id].is_done = Some(is_done);
        self.answered.push(id);
    }

    pub(super) fn begun(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn answered(&self) -> usize {
        self.answered.len()
    }

    /// Returns the clients with a transfer that is done, and has at least this id.
    pub(super) fn clients_served_from(&self, first_id: usize) -> BTreeSet<usize> {
        let done = self.entries[first_id..].iter().filter(|entry| entry.is_done == Some(true));
        done.map(|entry| entry.client).collect()
    }

    /// Checks the balances and the `stored` outcomes, by id, of one instant. The first `answered`
    /// answers were given before that instant.
    pub(super) fn check(
        &self,
        answered: usize,
        balances: &[i64],
        stored: &BTreeMap<usize, bool>,
    ) -> Result<()> {
        check_total(&balances[BUSY])?;
        check_total(&balances[QUIET])?;
        for id in &self.answered[..answered] {
            ensure!(stored.contains_key(id), "transfer {id} is missing: {:?}", self.entries[*id]);
        }
        let mut expected = [OPENING_BALANCE; ACCOUNTS];
        for (&id, &is_done) in stored {
            let entry = self.entries.get(id).with_context(|| format!("{id} was never sent"))?;
            let is_as_told = entry.is_done.is_none_or(|told| told == is_done);
            ensure!(is_as_told, "transfer {id} is stored with done = {is_done}: {entry:?}");
            if is_done {
                let Transfer { from, to, amount } = entry.transfer;
                expected[from] -= amount;
                expected[to] += amount;
            }
        }
        ensure!(balances == expected, "the transfers lead to {expected:?}, not {balances:?}");
        Ok(())
    }
}

/// Checks the balances of one branch.
pub(super) fn check_total(balances: &[i64]) -> Result<()> {
    let surplus: i64 = balances.iter().map(|balance| balance - OPENING_BALANCE).sum();
    ensure!(surplus == 0, "the total is off by {surplus}: {balances:?}");
    ensure!(balances.iter().all(|balance| *balance >= 0), "an overdraft: {balances:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three transfers of 60 from account 0 to account 1: one is done, one refused and one open.
    fn check(answered: usize, first: [i64; 2], stored: &[(usize, bool)]) -> Result<()> {
        let mut books = Books::default();
        for client in 0..3 {
            books.begin(client, Transfer { from: 0, to: 1, amount: 60 });
        }
        books.answer(0, true);
        books.answer(1, false);
        assert_eq!(books.clients_served_from(0), BTreeSet::from([0]));
        let mut balances = [OPENING_BALANCE; ACCOUNTS];
        balances[..2].copy_from_slice(&first);
        books.check(answered, &balances, &stored.iter().copied().collect())
    }

    #[test]
    fn the_present_and_earlier_states_pass() {
        check(2, [40, 160], &[(0, true), (1, false)]).unwrap();
        check(2, [40, 160], &[(0, true), (1, false), (2, false)]).unwrap();
        check(0, [100, 100], &[]).unwrap();
    }

    #[test]
    fn each_kind_of_violation_is_found() {
        for (outcome, finding) in [
            (check(1, [40, 100], &[(0, true)]), "the total is off by -60"),
            (check(1, [-20, 220], &[(0, true), (2, true)]), "an overdraft"),
            (check(1, [100, 100], &[]), "transfer 0 is missing"),
            (check(0, [40, 160], &[(1, true)]), "transfer 1 is stored with done = true"),
            (check(0, [100, 100], &[(0, false)]), "transfer 0 is stored with done = false"),
            (check(0, [100, 100], &[(3, false)]), "3 was never sent"),
            (check(0, [40, 160], &[]), "the transfers lead to"),
            (check(1, [100, 100], &[(0, true)]), "the transfers lead to"),
        ] {
            let error = outcome.unwrap_err().to_string();
            assert!(error.starts_with(finding), "{error}");
        }
    }
}
