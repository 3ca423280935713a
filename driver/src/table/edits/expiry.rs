//! Decides when the values of an edit expire, and plans its writes.
//!
//! Invariant: an expiring row disappears whole, and `ttl` shortens no value that the edit omits.
//!
//! | the row | without `ttl` | with `ttl` |
//! | --- | --- | --- |
//! | is new | the table's default | the edit gets the TTL |
//! | is permanent | the edit is permanent | the edit gets the TTL |
//! | outlives the TTL | the edit gets the row's expiry | the edit gets the row's expiry |
//! | expires earlier | the edit gets the row's expiry | the whole row is renewed |

use std::collections::BTreeMap;

use super::layout::StoredRow;
use super::renewal::Renewal;
use super::terms::{ColumnEdit, Edit, Effect, Term};
use super::write::{Expiry, Using, Write};
use super::{RowEditor, lww, snapshot};
use crate::{ConflictMode, Context, TableError};

const NOT_EDITED: &str = "nothing was edited in a permanent row, so no value got the TTL";
const NOT_SHORTENED: &str =
    "the row outlives the TTL, so the edit expires with the row: only write() shortens a row";
const KEEPS_EXPIRY: &str = "a collection or user-defined value expires as a whole in a siblings \
    table, so the edit would outlive ttl(): use a merge table, or change() without ttl()";

/// A row that outlives the TTL by less has probably just got the same one from another client.
pub(super) const OUTLIVES_MAX_MS: i64 = 60_000;

/// The requests of one change.
#[derive(Default)]
pub(super) struct Plan<'e> {
    /// The statements, which are sent as one batch.
    pub(super) writes: Vec<Write>,
    /// Whether one of them is an INSERT of the row.
    pub(super) is_insert: bool,
    /// The renewals that follow in a merge table.
    pub(super) renewals: Vec<Renewal>,
    /// The edit, if it is written with those renewals.
    pub(super) groups: Groups<'e>,
    pub(super) warnings: Vec<String>,
}

/// The columns of an edit, by their expiry. `None` is the table's default.
pub(super) type Groups<'e> = BTreeMap<Option<Expiry>, Vec<&'e ColumnEdit>>;

impl RowEditor<'_> {
    /// Plans the writes of an edit. It writes nothing, and fails if a renewal is impossible.
    /// `since` is the context of an earlier read.
    pub(super) async fn plan<'e>(
        &mut self,
        stored: &StoredRow,
        edit: &'e Edit,
        since: Option<&Context>,
    ) -> Result<Plan<'e>, TableError> {
        let context = since.unwrap_or(&stored.context);
        let is_merge = self.layout.mode == ConflictMode::Merge;
        let wanted = self.wanted_expiry(stored)?;
        let mut plan = Plan::default();
        let mut groups = Groups::new();
        let mut write_time_us = stored.write_time_us;
        for is_static in [false, true] {
            let columns: Vec<_> = edit.of_part(is_static).collect();
            if is_static && columns.is_empty() {
                continue;
            }
            let current = if is_static {
                snapshot::static_expiry(stored, &self.layout)
            } else {
                snapshot::row_expiry(stored)
            };
            let mut expiry = current;
            match (current, wanted) {
                (_, None) => {}
                (None, _) => expiry = wanted,
                (Some(Expiry::Never), Some(wanted)) => {
                    if edit.is_empty() && wanted != Expiry::Never {
                        plan.warnings.push(NOT_EDITED.to_owned());
                    }
                    let expiries = self.own_expiries(stored, &columns, wanted).await?;
                    for (column, expiry) in columns.into_iter().zip(expiries) {
                        groups.entry(Some(expiry)).or_default().push(column);
                    }
                    continue;
                }
                (Some(Expiry::At(current_ms)), Some(Expiry::At(wanted_ms)))
                    if current_ms >= wanted_ms =>
                {
                    if !columns.is_empty() && current_ms - wanted_ms > OUTLIVES_MAX_MS {
                        plan.warnings.push(NOT_SHORTENED.to_owned());
                    } else if !columns.is_empty() && is_merge && since.is_none() {
                        // The other client's next renewal could undo a plain edit.
                        let to = Expiry::At(current_ms);
                        plan.renewals.push(Renewal { is_static, from_ms: current_ms, to });
                    }
                }
                (Some(Expiry::At(from_ms)), Some(to)) => {
                    let renewal = Renewal { is_static, from_ms, to };
                    if is_merge {
                        plan.renewals.push(renewal);
                    } else if let Some(found) = self.row_to_renew(&renewal, stored).await? {
                        // Another client may have renewed the row since the first read.
                        let to = found.expiry.map_or(to, |expiry| expiry.max(to));
                        if !self.is_lww() {
                            let using = Using::context(context).expiring(Some(to));
                            let values = self.sibling_values(&found, stored, &columns)?;
                            plan.writes.push(self.insert(is_static, values, using));
                            plan.is_insert |= !is_static;
                            continue;
                        }
                        let renewal = Renewal { to, ..renewal };
                        let (writes, latest_us) = self.lww_renewal(&renewal, &found, &columns)?;
                        plan.writes.extend(writes);
                        write_time_us = write_time_us.max(latest_us);
                        expiry = Some(to);
                    } else {
                        expiry = wanted;
                    }
                }
            }
            if !columns.is_empty() {
                groups.entry(expiry).or_default().extend(columns);
            }
        }
        if let Some(renewal) = plan.renewals.first() {
            if since.is_none() {
                return Ok(Plan { groups, ..plan });
            }
            // A conditional write has no context, so the edit must precede the renewal.
            self.check_conditions(renewal.is_static).await?;
        }
        let using = if self.is_lww() {
            Using::timestamp(lww::timestamp_after(write_time_us))
        } else {
            Using::context(context)
        };
        if edit.is_empty() && !stored.exists {
            plan.writes.push(self.insert(false, Vec::new(), using.clone().expiring(wanted)));
            plan.is_insert = true;
        }
        plan.writes.extend(self.updates(&groups, &using));
        Ok(plan)
    }

    /// Returns the expiry that the handle's TTL asks for.
    pub(super) fn wanted_expiry(&self, stored: &StoredRow) -> Result<Option<Expiry>, TableError> {
        let Some(ttl_s) = self.row.options.ttl_s else { return Ok(None) };
        let no_time = || self.row.unreadable::<()>("the result has no time".to_owned(), false);
        let now_ms = snapshot::now_ms(stored).ok_or_else(no_time)?;
        let instant = Expiry::At(now_ms.saturating_add(i64::from(ttl_s) * 1_000));
        Ok(Some(if ttl_s == 0 { Expiry::Never } else { instant }))
    }

    /// Returns the expiry of each edited column of a permanent row. Fails if a new element or field
    /// would outlive the TTL.
    async fn own_expiries(
        &mut self,
        stored: &StoredRow,
        columns: &[&ColumnEdit],
        wanted: Expiry,
    ) -> Result<Vec<Expiry>, TableError> {
        let has_old_parts = |edit: &ColumnEdit| edit.effect != Effect::Replaces || !edit.assigns();
        let needs_read = self.layout.mode == ConflictMode::Siblings
            && columns.iter().any(|column| has_old_parts(column));
        let longest = match wanted {
            Expiry::At(wanted_ms) if needs_read => Expiry::At(wanted_ms + OUTLIVES_MAX_MS),
            _ => return Ok(vec![wanted; columns.len()]),
        };
        let is_static = columns[0].column.is_static;
        let found = self.snapshot(is_static, Some(&stored.context), self.row.level).await?;
        let mut expiries = Vec::new();
        for edit in columns {
            let column = found.columns.iter().find(|column| column.name == edit.column.name);
            let own = column.and_then(|column| column.expiry).filter(|_| has_old_parts(edit));
            let later = own.filter(|own| *own > wanted);
            if later > Some(longest) && !matches!(edit.effect, Effect::None | Effect::Removes) {
                return Err(self.row.refused(KEEPS_EXPIRY));
            }
            // After a partial write, the nodes keep the later expiry themselves.
            expiries.push(later.filter(|_| edit.assigns()).unwrap_or(wanted));
        }
        Ok(expiries)
    }

    /// Returns one UPDATE for each expiry.
    pub(super) fn updates(&self, groups: &Groups<'_>, using: &Using) -> Vec<Write> {
        let update = |columns: &[&ColumnEdit], expiry| {
            let is_static = columns.iter().all(|edit| edit.column.is_static);
            let terms: Vec<(&str, &Term)> =
                columns.iter().flat_map(|column| column.named_terms()).collect();
            self.update(is_static, terms, using.clone().expiring(expiry))
        };
        let mut writes = Vec::new();
        // The first statement of a batch must set all columns in which the siblings differ.
        let disputed: Vec<_> =
            groups.values().flatten().copied().filter(|column| column.is_disputed).collect();
        if groups.len() > 1 && !disputed.is_empty() {
            writes.push(update(&disputed, Some(Expiry::Never)));
        }
        writes.extend(groups.iter().map(|(expiry, columns)| update(columns, *expiry)));
        writes
    }
}
