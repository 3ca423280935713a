//! Evaluates functions, casts and aggregates on system tables.
//!
//! Each record is converted to a stored row, so that the code for user tables can be reused.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use repair::cells::{Row, WriteStamp};
use repair::version::Expiry;
use ring::Token;
use schema::{
    Column, ColumnId, ColumnKind, Conflict, RowCopy, RowKey, SpeculativeRetry, Table, TableId,
};
use types::key::encode_component;
use types::{CqlType, Order};

use super::table::{Cells, Part, SystemColumn, SystemTable};
use crate::answer::ResultFormat;
use crate::budget::Budget;
use crate::error::{DamagedKey, PlanError};
use crate::rows::CellBuffer;

/// Represents a system table as an LWW table. A column's id is its index.
pub(super) fn as_stored(system: &SystemTable) -> Arc<Table> {
    let (mut partition, mut clustering) = (0, 0);
    let place = |place: &mut u16| std::mem::replace(place, *place + 1);
    let column = |(id, column): (u32, &SystemColumn)| Column {
        id: ColumnId(id),
        name: column.name.to_owned(),
        kind: match column.part {
            Part::Partition => ColumnKind::Partition(place(&mut partition)),
            Part::Clustering => ColumnKind::Clustering(place(&mut clustering), Order::Ascending),
            Part::Regular => ColumnKind::Regular,
        },
        // Freeze collections, because each is stored as a single cell here.
        ty: match column.kind() {
            kind @ (CqlType::Set(_) | CqlType::Map(..) | CqlType::List(_)) => {
                CqlType::Frozen(Box::new(kind))
            }
            kind => kind,
        },
    };
    let mut columns: Vec<Column> = (0..).zip(system.columns).map(column).collect();
    columns.sort_by(|one, other| {
        let order = |column: &Column| match column.kind {
            ColumnKind::Partition(at) => (0, at, String::new()),
            ColumnKind::Clustering(at, _) => (1, at, String::new()),
            ColumnKind::Static | ColumnKind::Regular => (2, 0, column.name.clone()),
        };
        order(one).cmp(&order(other))
    });
    Arc::new(Table {
        id: TableId(0),
        epoch: 0,
        keyspace: system.keyspace.to_owned(),
        name: system.name.to_owned(),
        conflict: Conflict::Lww,
        sloppy_quorum: false,
        speculative_retry: SpeculativeRetry::default(),
        next_column: u32::try_from(columns.len()).unwrap_or(u32::MAX),
        indexes: Vec::new(),
        views: Vec::new(),
        view_of: None,
        columns,
        comment: String::new(),
        default_ttl: 0,
        options: BTreeMap::new(),
    })
}

/// Applies `answer` to rows whose cells are in the system table's column order.
pub(super) fn rows(
    answer: &ResultFormat,
    table: &Table,
    rows: impl Iterator<Item = Cells>,
    limit: usize,
    budget: &Budget,
) -> Result<Vec<Vec<Option<Bytes>>>, PlanError> {
    let mut shown = CellBuffer::default();
    let mut totals = answer.is_total().then(|| answer.totals());
    for cells in rows.take(if totals.is_some() { usize::MAX } else { limit }) {
        let (key, row) = as_row(table, &cells)?;
        match &mut totals {
            Some(totals) => answer.add(totals, key.as_bytes(), &row, 1)?,
            None => answer.write_versions(&mut shown, &key, &row, 1)?,
        }
        shown.count(budget)?;
    }
    if let Some(totals) = totals {
        answer.write_totals(&mut shown, &totals)?;
        shown.count(budget)?;
    }
    let width = answer.columns().len().max(1);
    Ok(shown.cells.chunks(width).map(<[_]>::to_vec).collect())
}

fn as_row(table: &Table, cells: &Cells) -> Result<(RowKey, RowCopy), PlanError> {
    let stamp = WriteStamp { timestamp: 0, operation: 0 };
    let value = |column: &Column| cells.get(column.id.0 as usize).and_then(Option::as_deref);
    let mut row = Row::default();
    row.mark(stamp, Expiry::Never);
    let (mut partition, mut clustering) = (Vec::new(), Vec::new());
    for column in &table.columns {
        match column.kind {
            ColumnKind::Partition(_) => partition.push(value(column).unwrap_or_default()),
            ColumnKind::Clustering(_, order) => {
                let value = value(column).unwrap_or_default();
                encode_component(&column.ty, value, order, &mut clustering)
                    .map_err(|source| PlanError::Value { name: column.name.clone(), source })?;
            }
            ColumnKind::Static | ColumnKind::Regular => {
                let value = value(column).map(Bytes::copy_from_slice);
                row.set(column.id.0, stamp, Expiry::Never, value);
            }
        }
    }
    let key = ring::partition_key(&partition).map_err(|_| DamagedKey { len: 0 })?;
    let table_epoch = table.table_epoch();
    let key = RowKey::new(table_epoch, Token::of_key(&key), &key, &clustering);
    Ok((key, RowCopy::Cells(row)))
}
