//! Lets the replicas leave out of a round what the page does not need; see [`schema::Pushdown`].

use schema::Omitted;

use super::PageOp;
use crate::answer::SelectPushdown;

impl PageOp {
    /// Returns what a replica may leave out of each round.
    pub fn pushdown(&self) -> Option<SelectPushdown> {
        let are_independent = self.statics.is_ignored() && self.ranking.is_none();
        self.answer.pushdown(are_independent, self.of_partition.is_none())
    }

    /// Accepts what was left out of a round. [`Self::on_rows`] must follow.
    pub fn on_omitted(&mut self, omitted: &Omitted) {
        self.omitted = omitted.rows;
        self.rows_read += omitted.rows as u64;
        self.deleted += omitted.deleted;
        if let Some(totals) = self.totals.as_mut().filter(|_| omitted.counted > 0) {
            totals.add_count(omitted.counted);
        }
        self.guard.add(self.row_ranges.front(), omitted.rows, [omitted.bytes]);
    }
}
