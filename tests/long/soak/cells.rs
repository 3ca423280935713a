//! A hot row of a merge table, which several clients write without contexts.
//!
//! Each step sets the writer's own column and a shared one, adds a new element to a set, and
//! removes the writer's oldest element.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::session::Session;
use super::{WRITERS, Workload, int_set};

pub(super) const TABLE: &str = "CREATE TABLE soak.cells (id int PRIMARY KEY, w0 int, w1 int, \
                                w2 int, last int, items set<int>) WITH conflict = 'merge'";

/// The number of elements that each writer keeps in the set.
const KEPT: usize = 10;

/// One writer. Its elements are the numbers that leave its index when divided by [`WRITERS`].
pub(super) struct Cells {
    writer: usize,
    /// The number of acknowledged steps. A failed step is repeated.
    steps: usize,
    /// The elements of failed steps. A failed addition can surface after the element's removal.
    uncertain: BTreeSet<usize>,
}

impl Cells {
    pub(super) fn new(writer: usize) -> Self {
        Self { writer, steps: 0, uncertain: BTreeSet::new() }
    }

    fn element(&self, step: usize) -> usize {
        step * WRITERS + self.writer
    }

    /// Checks the row, and returns the writer's elements.
    fn read(&self, session: &mut Session<'_>) -> Result<BTreeSet<usize>> {
        let writer = self.writer;
        let row = session.read(&format!("SELECT w{writer}, items FROM soak.cells WHERE id = 0"))?;
        ensure!(row.count() == 1, "{} rows", row.count());
        let items = int_set(&row, "items")?.into_iter().map(usize::try_from);
        let mut own = items.collect::<Result<BTreeSet<_>, _>>()?;
        own.retain(|item| item % WRITERS == writer);

        let is_repeat = self.uncertain.contains(&self.element(self.steps));
        let (last, step) = (self.steps - 1, usize::try_from(row.integer_at(0, 0)?)?);
        ensure!(step == last || (is_repeat && step == self.steps), "step {step} instead of {last}");
        let elements = |end: usize| -> BTreeSet<_> {
            (end.saturating_sub(KEPT)..end).map(|step| self.element(step)).collect()
        };
        let expected = elements(step + 1);
        let mut extra = own.difference(&expected);
        let is_right = own.is_superset(&expected) && extra.all(|it| self.uncertain.contains(it));
        ensure!(is_right, "the elements are {own:?} instead of {expected:?}");
        Ok(own)
    }
}

impl Workload for Cells {
    fn period(&self) -> Duration {
        Duration::from_millis(250)
    }

    fn step(&mut self, session: &mut Session<'_>) -> Result<()> {
        let (writer, step, added) = (self.writer, self.steps, self.element(self.steps));
        let own = if step == 0 { BTreeSet::new() } else { self.read(session)? };
        let oldest_kept = self.element((step + 1).saturating_sub(KEPT));
        let removed: Vec<_> = own.range(..oldest_kept).map(usize::to_string).collect();
        let written = session.write(&format!(
            "UPDATE soak.cells SET w{writer} = {step}, last = {added}, \
             items = items + {{{added}}}, items = items - {{{}}} WHERE id = 0",
            removed.join(", ")
        ));
        if written.is_err() {
            self.uncertain.insert(added);
        }
        written?;
        self.steps += 1;
        if step % KEPT == 0 { session.measure_row("cells") } else { Ok(()) }
    }

    fn verify(&mut self, session: &mut Session<'_>) -> Result<()> {
        ensure!(self.steps > KEPT, "only {} steps succeeded", self.steps);
        self.read(session).map(drop)
    }
}
