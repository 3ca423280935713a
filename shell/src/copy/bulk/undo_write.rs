//! Decides whether a saved row can be put back, and builds its writes.
//!
//! | the row now | after a DELETE of the row | after another change |
//! | --- | --- | --- |
//! | is missing | it is inserted | it stays missing, unless the statement may have caused that |
//! | has only old or new values | its missing siblings are added | the saved columns are written |
//! | has another value | it is skipped | it is skipped |
//!
//! The first write has a condition, so it applies only to the row that the decision has seen.

use std::iter;

use bytes::Bytes;
use driver::{ExecuteError, Request, Session};

use super::query::{Match, Version};
use super::row_write::{CHECKED_BYTES_MAX, bytes_of, existence_check};
use super::saved_row::{NewValue, RowChange, RowCodec, SavedRow};
use super::statements::Statements;
use super::tally::Outcome;
use crate::common::table::{Column, Role, Scope, Table, list, quoted};
use crate::copy::binding::Binding;
use crate::copy::expiry::{Expiry, ExpiryUpdate};

/// One atomic write of saved values.
pub(super) struct Step<'r> {
    pub(super) kind: StepKind<'r>,
    old: Version,
}

#[derive(Clone, Copy)]
pub(super) enum StepKind<'r> {
    /// Creates the row, if it is still missing.
    Insert,
    /// Adds a sibling, which a conditional write cannot do.
    AddSibling,
    /// Changes the row, if it still has these regular values.
    Update(&'r Version),
}

/// Builds the writes of one table.
pub(super) struct UndoWrite<'a> {
    table: &'a Table,
    codec: &'a RowCodec,
    statements: Statements<'a, Vec<String>>,
}

impl<'a> UndoWrite<'a> {
    pub(super) fn new(session: &'a Session, table: &'a Table, codec: &'a RowCodec) -> Self {
        Self { table, codec, statements: Statements::new(session) }
    }

    /// Returns the writes that put a row back, or why it stays as it is. `live` has all regular
    /// columns, and was read no later than `now`.
    pub(super) fn steps<'r>(
        &self,
        saved: &SavedRow,
        live: Option<&'r Match>,
        now: Expiry,
    ) -> Result<Vec<Step<'r>>, Outcome> {
        let Some(live) = live else {
            if now < saved.row_end {
                return Err(Outcome::Gone);
            }
            let kinds = iter::once(StepKind::Insert).chain(iter::repeat(StepKind::AddSibling));
            let versions = saved.old.iter().rev().cloned();
            return Ok(kinds.zip(versions).map(|(kind, old)| Step { kind, old }).collect());
        };
        if saved.change == RowChange::Deleted {
            return self.missing_siblings(saved, live);
        }
        let ([current], true) = (&live.versions[..], live.is_complete()) else {
            return Err(Outcome::SiblingsDiffer);
        };
        let mut old = saved.old[0].clone();
        for (at, place) in saved.places.iter().copied().enumerate() {
            let value = current.values[place].as_ref();
            let is = |other: &Option<Bytes>| self.codec.is_same(place, value, other.as_ref());
            let is_new = match &saved.new[at] {
                NewValue::Unchanged => false,
                NewValue::Known(new) => is(new) || (value.is_none() && now >= saved.new_end),
                // The user has agreed to that at the prompt.
                NewValue::Unknown => true,
            };
            if !is_new && !is(&old.values[at]) {
                return Err(Outcome::Edited);
            }
        }
        if saved.change == RowChange::Updated {
            follow_expiry(saved, current, &mut old);
        }
        let step = Step { kind: StepKind::Update(current), old };
        Ok(if saved.places.is_empty() { Vec::new() } else { vec![step] })
    }

    /// Compares a deleted row with a live one, which an interrupted undo may have written.
    fn missing_siblings<'r>(
        &self,
        saved: &SavedRow,
        live: &Match,
    ) -> Result<Vec<Step<'r>>, Outcome> {
        let is_same = |one: &Version, other: &Version| {
            let mut pairs = one.values.iter().zip(&other.values).enumerate();
            pairs.all(|(place, (one, other))| {
                self.codec.is_same(place, one.as_ref(), other.as_ref())
            })
        };
        let has = |all: &[Version], one: &Version| all.iter().any(|other| is_same(one, other));
        if !live.is_complete() || !live.versions.iter().all(|version| has(&saved.old, version)) {
            return Err(Outcome::Edited);
        }
        let missing = saved.old.iter().rev().filter(|old| !has(&live.versions, old));
        Ok(missing.map(|old| Step { kind: StepKind::AddSibling, old: old.clone() }).collect())
    }

    /// Returns the request of a step.
    pub(super) async fn request(
        &self,
        saved: &SavedRow,
        step: Step<'_>,
    ) -> Result<Request, ExecuteError> {
        let Version { mut values, expiries } = step.old;
        let columns = saved.places.iter().map(|place| self.codec.regular[*place].clone());
        let columns: Vec<Column> = columns.collect();
        // With a null context, an UPDATE replaces only the version of its own batch.
        let context = matches!(step.kind, StepKind::AddSibling).then_some("CONTEXT");
        let numbered = columns.iter().cloned().enumerate().collect();
        let apart = ExpiryUpdate::new(self.table, numbered, context);
        let groups = apart.as_ref().map_or_else(Vec::new, |update| {
            update.split(&mut values, &expiries.values, expiries.row)
        });

        let mut parts = Vec::new();
        let mut binding = Binding::default();
        if let StepKind::Update(current) = step.kind {
            // A missing row has only nulls too, and the UPDATE would create it.
            let is_empty = current.values.iter().all(Option::is_none);
            let tests_values = !is_empty || bytes_of(&values) <= CHECKED_BYTES_MAX;
            if is_empty && tests_values {
                parts.push(existence_check(self.table));
                binding.push(saved.key.iter().cloned());
            }
            if saved.change == RowChange::Rewritten {
                // Only an INSERT changes the expiry of the row's marker.
                parts.push(self.insert(&columns, ""));
                binding.push(saved.key.iter().cloned());
                binding.push_present(vec![None; columns.len()]);
                binding.push([expiries.row.encode()]);
            }
            parts.push(self.update(&columns, tests_values));
            binding.push([expiries.row.encode()]);
            binding.push(values);
            binding.push(saved.key.iter().cloned());
            binding.push(current.values.iter().filter(|_| tests_values).cloned());
        } else {
            let condition = if context.is_some() { "" } else { " IF NOT EXISTS" };
            parts.push(self.insert(&columns, condition));
            binding.push(saved.key.iter().cloned());
            binding.push(values);
            binding.push([expiries.row.encode()]);
        }
        if let Some(update) = &apart {
            for group in groups {
                parts.push(update.text.clone());
                update.bind(group, context.map(|_| None).as_slice(), &saved.key, &mut binding);
            }
        }
        binding.bind(&*self.statements.get(parts, Vec::clone).await?)
    }

    fn insert(&self, columns: &[Column], condition: &str) -> String {
        let columns = [self.table.key(Role::Clustering), columns].concat();
        let markers = vec!["?"; columns.len()].join(", ");
        let table = self.table.path();
        let names = list(&columns);
        format!("INSERT INTO {table} ({names}) VALUES ({markers}){condition} USING EXPIRY ?")
    }

    fn update(&self, columns: &[Column], tests_values: bool) -> String {
        let equations = |columns: &[Column]| -> Vec<String> {
            columns.iter().map(|column| format!("{} = ?", quoted(&column.name))).collect()
        };
        let table = self.table.path();
        let assignments = equations(columns).join(", ");
        let key = self.table.key_relations(Scope::Rows);
        let condition = if tests_values {
            equations(&self.codec.regular).join(" AND ")
        } else {
            "EXISTS".to_owned()
        };
        format!("UPDATE {table} USING EXPIRY ? SET {assignments} WHERE {key} IF {condition}")
    }
}

/// Adapts old expiries to a row whose lifetime another client has changed since the statement, so
/// that the row still disappears whole.
fn follow_expiry(saved: &SavedRow, current: &Version, old: &mut Version) {
    let old_row = old.expiries.row;
    for (end, place) in old.expiries.values.iter_mut().zip(&saved.places) {
        let current_end = current.expiries.values[*place].last;
        if current.values[*place].is_some() && current_end > old_row {
            let all = iter::once(&mut end.last).chain(&mut end.parts);
            all.filter(|end| **end == old_row).for_each(|end| *end = current_end);
        }
        // Otherwise the statement itself may have shortened the row's life.
        if saved.row_end == Expiry::Never {
            end.limit(current.expiries.row);
        }
    }
}
