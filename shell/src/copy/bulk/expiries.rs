//! Selects and decodes the expiries of a row and of its selected values.
//!
//! A value that is computed from columns expires with the first of them.

use std::ops::Range;

use driver::{ExecuteError, Row, Session};
use sql::{Selection, Selector, Term, TypeName};
use types::{CqlType, collection};

use super::RETRIES;
use super::query::{reads, selection_of};
use crate::common::table::Table;
use crate::copy::expiry::{Expiries, Expiry, ValueExpiry, has_cells};

pub(super) const MS_PER_SECOND: i64 = 1_000;

/// Where a result row has the expiries.
pub(super) struct ExpiryColumns {
    row: usize,
    values: Vec<ValueColumns>,
}

/// Where a result row has the expiry of one value.
struct ValueColumns {
    /// The expiries of the columns that the value reads.
    sources: Range<usize>,
    /// The TTLs of its elements or fields, if each has its own. The node's time follows them.
    ttls: Option<usize>,
}

impl ExpiryColumns {
    /// Appends the selectors for the expiries of the row and of the selections in `values`.
    pub(super) fn select(
        table: &Table,
        selections: &mut Vec<Selection>,
        values: Range<usize>,
    ) -> Self {
        let row = selections.len();
        selections.push(Selector::call("expiry").into());
        let values = values.map(|place| ValueColumns::select(table, selections, place)).collect();
        Self { row, values }
    }

    pub(super) fn decode(&self, row: &Row) -> Expiries {
        let values = self.values.iter().map(|value| value.decode(row)).collect();
        Expiries { row: Expiry::of(row.raw(self.row)), values }
    }
}

impl ValueColumns {
    fn select(table: &Table, selections: &mut Vec<Selection>, place: usize) -> Self {
        let call = |function: &str, argument: Selector| {
            Selection::from(Selector::Call { function: function.into(), arguments: vec![argument] })
        };
        let value = selections[place].selector.clone();
        let first = selections.len();
        let mut has_parts = false;
        for column in &table.columns {
            if column.role.is_key() || !reads(&value, column) {
                continue;
            }
            let whole = selection_of(column).selector;
            has_parts |= value == whole && has_cells(table, column);
            let is_part = matches!(
                &value,
                Selector::Element { of, .. } | Selector::Field { of, .. } if **of == whole
            );
            let is_list = matches!(column.kind, CqlType::List(_));
            let is_cell = is_part && has_cells(table, column) && !is_list;
            selections.push(call("expiry", if is_cell { value.clone() } else { whole }));
        }
        let sources = first..selections.len();
        let ttls = has_parts.then_some(selections.len());
        if has_parts {
            selections.extend([call("ttl", value), Selector::call("current_timestamp").into()]);
        }
        Self { sources, ttls }
    }

    /// The elements or fields that expire before the last one are exact only to the second, because
    /// `expiry()` does not list them.
    fn decode(&self, row: &Row) -> ValueExpiry {
        let sources = self.sources.clone().map(|at| Expiry::of(row.raw(at)));
        let last = sources.min().unwrap_or(Expiry::Never);
        let mut expiry = ValueExpiry::whole(last);
        if let Some(at) = self.ttls
            && let Some((list, kind)) = row.raw(at).zip(row.columns()[at].kind.as_ref())
            && let Ok(list) = collection::elements(kind, list)
            && let Expiry::At(now_ms) = Expiry::of(row.raw(at + 1))
        {
            let seconds = |ttl: Option<&[u8]>| Some(i32::from_be_bytes(*ttl?.first_chunk()?));
            let ttls: Vec<Option<i32>> = list.nullable().flatten().map(seconds).collect();
            let ttl_of_last = ttls.iter().flatten().max().filter(|_| last != Expiry::Never);
            let part = |ttl: &Option<i32>| match ttl {
                Some(ttl) if Some(ttl) != ttl_of_last => {
                    Expiry::At(now_ms.saturating_add(i64::from(*ttl) * MS_PER_SECOND))
                }
                _ => last,
            };
            expiry.parts = ttls.iter().map(part).collect();
            expiry.limit(last);
        }
        expiry
    }
}

/// Has a node evaluate the operand of USING EXPIRY, so that all rows get the same instant.
pub(super) async fn evaluate(session: &Session, instant: &Term) -> Result<Expiry, ExecuteError> {
    let selector = Box::new(Selector::Term(instant.clone()));
    let kind = TypeName::Known(CqlType::Timestamp);
    select_instant(session, &Selector::Hinted { kind, selector }).await
}

/// Reads a node's clock, by which values expire.
pub(super) async fn node_time_ms(session: &Session) -> Result<i64, ExecuteError> {
    match select_instant(session, &Selector::call("current_timestamp")).await? {
        Expiry::At(now_ms) => Ok(now_ms),
        Expiry::Never => Err(ExecuteError::Unsent { why: "the node gave no time".to_owned() }),
    }
}

async fn select_instant(session: &Session, instant: &Selector) -> Result<Expiry, ExecuteError> {
    let text = format!("SELECT {instant} FROM system.local");
    let answer = RETRIES.of(|| session.execute(text.as_str())).await?;
    Ok(Expiry::of(answer.rows.first().and_then(|row| row.raw(0))))
}
