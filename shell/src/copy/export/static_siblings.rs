//! Exports the siblings of static columns.
//!
//! A SELECT of rows shows only the newest version of the static columns. So each token range is
//! also read with SELECT DISTINCT, and the two results are merged by token. If a CQL partition's
//! static columns have several versions, each becomes a line without a clustering key, before the
//! rows.

use std::collections::VecDeque;

use bytes::Bytes;
use driver::{Prepared, Row, Session};
use types::Value;

use crate::common::table::{Column, Role, Scope, Table};
use crate::copy::CopyError;
use crate::copy::dump::Dump;
use crate::copy::scan::Scan;

/// Selects the partition key, the static columns, the context if the file has one, the number of
/// versions and the token.
pub(super) struct StaticQuery {
    pub(super) select: Prepared,
    /// The role of each table column of the file.
    roles: Vec<Role>,
    has_context: bool,
}

/// The versions of the static columns in one token range.
pub(super) struct StaticSiblings<'a> {
    query: &'a StaticQuery,
    scan: Scan<'a>,
    /// The rest of the current page.
    page: VecDeque<Row>,
    /// The keys of the CQL partitions whose versions were written with the latest token.
    written: (i64, Vec<Vec<Option<Bytes>>>),
}

impl StaticQuery {
    /// Returns `None` unless a siblings table is exported with its whole key and a static column.
    pub(super) async fn new(
        session: &Session,
        table: &Table,
        columns: &[Column],
        context: Option<&str>,
    ) -> Result<Option<Self>, CopyError> {
        let roles: Vec<Role> = columns.iter().map(|column| column.role).collect();
        let has_key = table.key(Role::Clustering).iter().all(|key| columns.contains(key));
        if !table.keeps_siblings() || !has_key || !roles.contains(&Role::Static) {
            return Ok(None);
        }
        let shared: Vec<Column> =
            columns.iter().filter(|it| it.role.is_shared()).cloned().collect();
        let token = table.token();
        let more: Vec<&str> = context.into_iter().chain(["sibling_count()", &token]).collect();
        let select = session.prepare(&table.select_range(&shared, &more, Scope::Statics)).await?;
        Ok(Some(Self { select, roles, has_context: context.is_some() }))
    }

    /// Arranges a version like a row of the file.
    fn line<'r>(&self, version: &'r Row) -> Vec<Option<&'r Bytes>> {
        let mut cells = super::cells(version).into_iter();
        let is_selected = self.roles.iter().map(|role| role.is_shared());
        let is_selected = is_selected.chain(self.has_context.then_some(true));
        is_selected
            .map(|is_selected| if is_selected { cells.next().flatten() } else { None })
            .collect()
    }

    /// Returns the cells of a line that have this role.
    fn cells(&self, line: &[Option<&Bytes>], role: Role) -> Vec<Option<Bytes>> {
        let cells = self.roles.iter().zip(line).filter(|(own, _)| **own == role);
        cells.map(|(_, cell)| cell.cloned()).collect()
    }

    fn has(&self, line: &[Option<&Bytes>], role: Role) -> bool {
        self.roles.iter().zip(line).any(|(own, cell)| *own == role && cell.is_some())
    }
}

impl<'a> StaticSiblings<'a> {
    pub(super) fn new(query: &'a StaticQuery, scan: Scan<'a>) -> Self {
        Self { query, scan, page: VecDeque::new(), written: (i64::MIN, Vec::new()) }
    }

    /// Writes a row, after the static siblings that precede it. The row's last cell is its token.
    pub(super) async fn put_with(
        &mut self,
        row: &[Option<&Bytes>],
        dump: &mut Dump,
    ) -> Result<(), CopyError> {
        let (query, token) = (self.query, token_of(row));
        if self.written.0 != token {
            self.written = (token, Vec::new());
        }
        while let Some(version) = self.next_up_to(token).await? {
            let line = query.line(&version);
            let count = version.value(version.columns().len() - 2);
            if matches!(count, Ok(Some(Value::Int(2..)))) && query.has(&line, Role::Static) {
                dump.put(&line)?;
                self.written.1.push(query.cells(&line, Role::Partition));
            }
        }
        // The row of a CQL partition without rows repeats the newest version.
        let is_repeated = !query.has(row, Role::Clustering)
            && self.written.1.contains(&query.cells(row, Role::Partition));
        if is_repeated { Ok(()) } else { dump.put(row) }
    }

    /// Returns the next version, unless its token is greater than `token`.
    async fn next_up_to(&mut self, token: i64) -> Result<Option<Row>, CopyError> {
        while self.page.is_empty() {
            let Some(page) = self.scan.next().await? else { return Ok(None) };
            self.page = page.rows.into();
        }
        Ok(self.page.pop_front_if(|version| token_of(&super::cells(version)) <= token))
    }
}

/// Returns the token in the last cell of a row.
fn token_of(row: &[Option<&Bytes>]) -> i64 {
    let bytes = row.last().copied().flatten().and_then(|bytes| bytes.first_chunk());
    bytes.map_or(i64::MIN, |bytes| i64::from_be_bytes(*bytes))
}
