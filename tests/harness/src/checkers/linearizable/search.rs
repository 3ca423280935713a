//! Searches for a linearization: the depth-first search of Wing and Gong, with Lowe's cache of
//! visited states.
//!
//! Two rules keep the search small. Most writes with an unknown outcome are left out if no
//! operation refers to them. Most reads are placed as early as possible, without alternatives.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{
    Change, Condition, Event, Observed, Operation, Outcome, ReadKind, Violation, Write, WriteId,
};

/// Maximum number of states that one search visits.
const STATES_MAX: usize = 100_000;

/// Succeeds if the operations have a valid order.
pub(super) fn find_order(history: &[Operation]) -> Result<(), Violation> {
    let operations = relevant(history);
    let first = Prefix { is_placed: vec![false; operations.len()], value: Vec::new() };
    let mut longest = first.clone();
    let (mut stack, mut visited) = (vec![first], BTreeSet::new());
    while let Some(prefix) = stack.pop() {
        if prefix.most_urgent(&operations).is_none() {
            return Ok(());
        }
        if prefix.progress(&operations) >= longest.progress(&operations) {
            longest = prefix.clone();
        }
        let extensions = prefix.extensions(&operations).into_iter();
        stack.extend(extensions.filter(|next| visited.insert(next.clone())));
        if visited.len() > STATES_MAX {
            return Err(Violation::Undecided);
        }
    }
    let stuck = longest.most_urgent(&operations).expect("no prefix was complete");
    Err(Violation::NotLinearizable(longest.value, stuck.clone()))
}

/// Returns the operations that can affect the verdict.
///
/// If no operation refers to a write with an unknown outcome, the write matters only by creating
/// or deleting the row.
fn relevant(history: &[Operation]) -> Vec<&Operation> {
    let mut named: BTreeSet<WriteId> = history.iter().flat_map(Operation::shown).copied().collect();
    for operation in history {
        if let Event::Write(Write { condition: Condition::Last(id), .. }, _) = operation.event {
            named.insert(id);
        }
    }
    let is_relevant = |operation: &&Operation| match &operation.event {
        Event::Write(_, Outcome::Refused) => false,
        Event::Write(write, Outcome::Unknown { .. }) => {
            named.contains(&write.id)
                || write.condition == Condition::Absent
                || write.change == Change::Delete
        }
        _ => true,
    };
    history.iter().filter(is_relevant).collect()
}

/// The beginning of an order: the operations that it contains, and the value that they produce.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Prefix {
    is_placed: Vec<bool>,
    value: Vec<WriteId>,
}

impl Prefix {
    /// Returns the valid prefixes that are one operation longer.
    fn extensions(&self, operations: &[&Operation]) -> Vec<Self> {
        let due = self.most_urgent(operations).map_or(Duration::MAX, Operation::latest);
        let serial = self.filter(operations, true).filter(|(_, it)| it.is_serial());
        let barrier = serial.map(|(_, it)| it.start).max().unwrap_or_default();
        let mut extensions = Vec::new();
        for (index, operation) in self.filter(operations, false) {
            if operation.earliest() > due || operation.proposed_by() < barrier {
                continue;
            }
            let Some(value) = operation.execute(&self.value) else { continue };
            let mut next = Self { is_placed: self.is_placed.clone(), value };
            next.is_placed[index] = true;
            // A SERIAL read of an absent row may belong after a later delete. Placing it here would
            // rule out the unknown writes between the two positions.
            if next.value == self.value && !(self.value.is_empty() && operation.is_serial()) {
                return vec![next];
            }
            extensions.push(next);
        }
        extensions
    }

    /// Returns the missing operation that must take effect first, or `None` if none is required.
    fn most_urgent<'a>(&self, operations: &[&'a Operation]) -> Option<&'a Operation> {
        let missing = self.filter(operations, false).map(|(_, operation)| operation);
        missing.filter(|it| it.is_required()).min_by_key(|it| it.latest())
    }

    /// Counts the required operations in the prefix.
    fn progress(&self, operations: &[&Operation]) -> usize {
        self.filter(operations, true).filter(|(_, it)| it.is_required()).count()
    }

    /// Returns the operations that are placed, or those that are not, with their indexes.
    fn filter<'a>(
        &self,
        operations: &[&'a Operation],
        is_placed: bool,
    ) -> impl Iterator<Item = (usize, &'a Operation)> {
        let indexed = operations.iter().copied().enumerate();
        indexed.filter(move |(index, _)| self.is_placed[*index] == is_placed)
    }
}

impl Operation {
    /// Returns the value after the operation, or `None` if its response contradicts `value`.
    fn execute(&self, value: &[WriteId]) -> Option<Vec<WriteId>> {
        match &self.event {
            Event::Read(_, observed) => observed.matches(value).then(|| value.to_vec()),
            Event::Write(write, Outcome::Failed(observed)) => {
                (observed.matches(value) && !write.condition.holds(value)).then(|| value.to_vec())
            }
            Event::Write(write, _) => write.condition.holds(value).then(|| match write.change {
                Change::Replace => vec![write.id],
                Change::Append => [value, &[write.id]].concat(),
                Change::Delete => Vec::new(),
            }),
        }
    }

    /// Whether every valid order contains the operation.
    fn is_required(&self) -> bool {
        !matches!(self.event, Event::Write(_, Outcome::Unknown { .. }))
    }

    /// Whether a proposer has answered the operation after resolving earlier proposals.
    fn is_serial(&self) -> bool {
        matches!(
            self.event,
            Event::Read(ReadKind::Serial, _)
                | Event::Write(_, Outcome::Applied | Outcome::Failed(_))
        )
    }

    /// The earliest time at which the operation can take effect.
    fn earliest(&self) -> Duration {
        match self.event {
            Event::Read(ReadKind::Sloppy, _) => Duration::ZERO,
            _ => self.start,
        }
    }

    /// The latest time at which the operation can take effect.
    fn latest(&self) -> Duration {
        match self.event {
            Event::Write(_, Outcome::Chosen | Outcome::Unknown { .. }) => Duration::MAX,
            _ => self.end,
        }
    }

    /// The operation cannot follow a serial operation that started after this time.
    fn proposed_by(&self) -> Duration {
        match self.event {
            Event::Write(_, Outcome::Unknown { proposed_by }) => proposed_by,
            _ => self.end,
        }
    }
}

impl Condition {
    fn holds(self, value: &[WriteId]) -> bool {
        match self {
            Self::Absent => value.is_empty(),
            Self::Present => !value.is_empty(),
            Self::Last(id) => value.last() == Some(&id),
        }
    }
}

impl Observed {
    fn matches(&self, value: &[WriteId]) -> bool {
        match self {
            Self::Last(id) => value.last() == Some(id),
            Self::Absent | Self::All(_) => self.ids() == value,
        }
    }
}
