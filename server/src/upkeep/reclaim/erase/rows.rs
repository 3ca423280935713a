//! The step of an erasure that removes the values which reads hide, but rows still have.
//!
//! Those are expired values, dropped columns, and what a range tombstone covers. Each node changes
//! only its own rows. All use the time of the order, and the results win any merge with the
//! originals, so the replicas end up equal.

use std::time::Duration;

use anyhow::Result;
use repair::changes::Cause;
use repair::compare::Span;
use repair::expiry::keeps_dead_values;
use schema::Table;

use super::Eraser;
use super::record::{EraseRecord, RowPosition};
use crate::faults::plant;
use crate::replica::{Survey, expiry_rules, occupied_partitions};
use crate::store::engine::Family;
use crate::upkeep::JobContext;
use crate::upkeep::anti_entropy::span_of;
use crate::upkeep::reclaim::purge::deletion_of;

/// The position is stored after a ring partition, but not more often than this.
const SAVE_PAUSE: Duration = Duration::from_secs(5);

impl Eraser {
    /// Cleans the rows from the position of `record` on.
    pub(super) async fn clean_rows(&self, record: &mut EraseRecord) -> Result<()> {
        let JobContext { replica, clock, .. } = &self.parts.node;
        let begun_us = record.order.begun_us;
        let is_early = || Ok(self.parts.reclaimer.times().1 < begun_us);
        self.until_not("its clock is not yet past the start of the erasure", is_early).await;
        let snapshot = self.snapshot(&record.order).await;
        let ring = snapshot.ring.partitions();
        let partitions: Vec<_> = ring.iter().collect();
        let tables = record.order.tables(&snapshot);
        let mut saved_at = clock.now();
        for (index, table) in tables.iter().enumerate() {
            if table.id.0 < record.position.table {
                continue;
            }
            if table.id.0 > record.position.table {
                record.position = RowPosition { table: table.id.0, ..RowPosition::default() };
            }
            let table_epoch = table.table_epoch();
            let rest = partitions.get(record.position.partition as usize..).unwrap_or_default();
            let engine = replica.engine().as_ref();
            for partition in occupied_partitions(engine, Family::Rows, table_epoch, ring, rest) {
                let done = index * partitions.len() + partition.index();
                self.show_progress(done, tables.len() * partitions.len());
                let span = span_of(table_epoch, &ring.tokens_of(partition));
                let mut next = record.position;
                self.clean_span(table, span, begun_us, &mut next).await?;
                next.partition = u32::from(partition.number()) + 1;
                record.position = next;
                if clock.now() >= saved_at + SAVE_PAUSE {
                    self.save(record).await;
                    saved_at = clock.now();
                }
            }
            record.leftovers.extend(describe_leftovers(table, record.position));
            record.position = RowPosition { table: table.id.0 + 1, ..RowPosition::default() };
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Cleans the rows of a span, and counts in `position` those that keep dead values.
    async fn clean_span(
        &self,
        table: &Table,
        span: Span,
        time_us: i64,
        position: &mut RowPosition,
    ) -> Result<()> {
        let JobContext { replica, faults, .. } = &self.parts.node;
        let mut survey = Survey::default();
        survey.rules = expiry_rules(table);
        survey.now = time_us;
        survey.expired_us = time_us;
        survey.drops_small_values = true;
        plant!(faults, EraseKeepsSmallValues, survey.drops_small_values = false);
        let mut rest = Some(span);
        while let Some(span) = rest {
            let (piece, mut found) = replica.survey(&span, &mut survey)?;
            let dropped = &survey.rules.dropped;
            let kept = piece.rows().filter(|(_, row)| keeps_dead_values(row, time_us, dropped));
            position.kept_rows += kept.count() as u64;
            position.has_unreadable |= piece.has_unreadable;
            replica.drop_expired(found.expired, time_us, dropped).await?;
            plant!(faults, EraseSkipsRanges, found.covered.clear());
            if !found.covered.is_empty() {
                let deletions = found.covered.into_iter().map(deletion_of).collect();
                replica.apply(deletions, Cause::Upkeep, &[]).await?;
            }
            rest = piece.rest;
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

fn describe_leftovers(table: &Table, position: RowPosition) -> Vec<String> {
    let name = table.full_name();
    let count = position.kept_rows;
    let rows = if count == 1 { "row" } else { "rows" };
    let kept = (count > 0).then(|| {
        format!(
            "expired or dropped values beside live ones in {count} {rows} of {name}: write such \
             rows again, or delete them"
        )
    });
    let unreadable = position.has_unreadable.then(|| format!("unreadable rows of {name}"));
    kept.into_iter().chain(unreadable).collect()
}
