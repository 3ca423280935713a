//! What a read selects for one Rust type on one table, and how it decodes the result.
//!
//! A result row has the context, the sibling count and the type's columns. The `conflicts()` of a
//! merge table follow if the handle has rules, or the `max_writetime()` of a last-write-wins table.
//! The extra selectors of a change come last.

use std::sync::{Arc, PoisonError, Weak};

use bytes::Bytes;
use scylla::cluster::ClusterState;
use scylla::cluster::metadata::{CollectionType, ColumnKind, ColumnType, NativeType};
use scylla::deserialize::row::DeserializeRow;
use scylla::frame::response::result::ColumnSpec;
use scylla::response::query_result::QueryResult;
use types::{CqlType, ValueError, collection};

use super::Attempts;
use super::terms::MappedColumn;
use crate::kind::{counters_as_bigints, is_counter, known};
use crate::schema::ConflictOptions;
use crate::stream::decode_cells;
use crate::table::cells::{Cells, cells};
use crate::table::shape::Shape;
use crate::table::statements::{Statements, quote};
use crate::table::{KeyCells, short_name};
use crate::{Answer, ConflictMode, Context, Row, Session, TableError, TypedRow, Versions};

/// How many columns precede the type's columns.
const BEFORE: usize = 2;
const SELECTED_BEFORE: &str = "context(), sibling_count()";

/// Occurs in a node's warning that a read has needed stand-ins, and in no other.
const STAND_IN: &str = " stand-in";

/// The options of a table, and the columns that a type maps.
#[derive(Debug)]
pub(in crate::table) struct Layout {
    pub(in crate::table) mode: ConflictMode,
    has_sloppy_quorum: bool,
    pub(super) is_conditional_only: bool,
    pub(super) columns: Vec<MappedColumn>,
    /// The names of all static columns, if the type maps one.
    pub(super) statics: Vec<String>,
    plain_selectors: String,
    /// The same, followed by the selectors for `inspected`.
    inspecting_selectors: String,
    /// The indexes of the columns whose conflicts or write times are selected.
    inspected: Vec<usize>,
    decoded_as: Vec<ColumnSpec<'static>>,
    encoded_as: Vec<ColumnSpec<'static>>,
    /// The session's metadata at the time. The options are read again when it is replaced.
    metadata: Weak<ClusterState>,
}

/// A row before it is decoded.
#[derive(Debug, Clone, Default)]
pub(super) struct StoredRow {
    /// Newest first. A missing row has one version, of nulls.
    pub(super) versions: Vec<Cells>,
    /// The extra selectors of each sibling.
    pub(super) extras: Vec<Cells>,
    /// Whether the row has a marker or a shown value.
    pub(super) is_live: bool,
    /// Whether it is live or has a hidden value.
    pub(super) exists: bool,
    /// Whether the read may have missed acknowledged writes.
    pub(super) is_incomplete: bool,
    pub(super) context: Context,
    /// The latest timestamp of a value, in a last-write-wins table.
    pub(super) write_time_us: i64,
    pub(super) warnings: Vec<String>,
}

impl Layout {
    /// Returns the layout for the statements of `T`.
    pub(in crate::table) async fn of<T: TypedRow>(
        session: &Session,
        statements: &Statements,
    ) -> Result<Arc<Self>, TableError> {
        let cache = || statements.layout.lock().unwrap_or_else(PoisonError::into_inner);
        let metadata = session.scylla().get_cluster_state();
        let cached = cache().clone();
        if let Some(layout) =
            cached.filter(|layout| layout.metadata.ptr_eq(&Arc::downgrade(&metadata)))
        {
            return Ok(layout);
        }
        let options = conflict_options(session, statements).await?;
        let unfit = |why| TableError::Type {
            table: statements.table.clone(),
            type_name: short_name::<T>(),
            why,
        };
        let layout =
            Arc::new(Self::new::<T>(&statements.shape, options, &metadata).map_err(unfit)?);
        *cache() = Some(Arc::clone(&layout));
        Ok(layout)
    }

    fn new<T: TypedRow>(
        shape: &Shape,
        ConflictOptions { mode, has_sloppy_quorum, is_conditional_only }: ConflictOptions,
        metadata: &Arc<ClusterState>,
    ) -> Result<Self, String> {
        let as_bigints = counters_as_bigints(&shape.named).filter(|_| !fits::<T>(&shape.named));
        let decoded_as = as_bigints.unwrap_or_else(|| shape.named.clone());
        let mut encoded_as = decoded_as.clone();
        let mut columns = Vec::new();
        for (index, spec) in shape.named.iter().enumerate() {
            let name = spec.name().to_owned();
            let kind =
                known(spec.typ()).ok_or_else(|| format!("{name} has an unsupported type"))?;
            let counts = causal_set_counts::<T>(&decoded_as, index);
            if let Some(counts) = &counts {
                let is_merged_set =
                    mode != ConflictMode::Siblings && matches!(kind, CqlType::Set(_));
                if !is_merged_set && !matches!(kind.thawed(), CqlType::Map(..)) {
                    return Err(format!("{name}: a CausalSet needs a map<…, int> in this table"));
                }
                encoded_as[index] = retyped(spec, counts.clone());
            }
            columns.push(MappedColumn {
                place_in_key: shape.place_in_key(&name),
                is_static: column_kind(metadata, spec) == Some(ColumnKind::Static),
                is_counter: is_counter(spec.typ()),
                counts: counts.as_ref().and_then(known),
                name,
                index,
                kind,
            });
        }
        let mut selectors = vec![SELECTED_BEFORE.to_owned()];
        selectors.extend(columns.iter().map(|column| quote(&column.name)));
        let plain_selectors = selectors.join(", ");
        let mut inspected = Vec::new();
        for column in
            columns.iter().filter(|column| column.place_in_key.is_none() && !column.is_counter)
        {
            // The nodes merge sets, and a hidden count of a `CausalSet` may be outdated.
            let is_merged = matches!(column.kind, CqlType::Set(_))
                || (column.has_keys() && column.counts.is_some());
            let function = match mode {
                ConflictMode::Merge if !is_merged => "conflicts",
                ConflictMode::Lww => "max_writetime",
                _ => continue,
            };
            selectors.push(format!("{function}({})", quote(&column.name)));
            inspected.push(column.index);
        }
        let maps_static = columns.iter().any(|column| column.is_static);
        Ok(Self {
            mode,
            statics: static_names(metadata, shape).filter(|_| maps_static).unwrap_or_default(),
            plain_selectors,
            inspecting_selectors: selectors.join(", "),
            has_sloppy_quorum,
            is_conditional_only,
            columns,
            inspected,
            decoded_as,
            encoded_as,
            metadata: Arc::downgrade(metadata),
        })
    }

    /// Returns the layout of a type that maps no column.
    pub(super) fn without_columns(&self) -> Self {
        Self {
            columns: Vec::new(),
            statics: Vec::new(),
            plain_selectors: SELECTED_BEFORE.to_owned(),
            inspecting_selectors: SELECTED_BEFORE.to_owned(),
            inspected: Vec::new(),
            decoded_as: Vec::new(),
            encoded_as: Vec::new(),
            metadata: Weak::new(),
            ..*self
        }
    }

    pub(in crate::table) fn selectors(&self, reads_hidden: bool) -> &str {
        if self.inspects(reads_hidden) { &self.inspecting_selectors } else { &self.plain_selectors }
    }

    pub(in crate::table) fn column_names(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().map(|column| column.name.as_str())
    }

    /// In a merge table, a repeated write hides the writes made in between. A table with a sloppy
    /// quorum has chosen to stay writable.
    pub(super) fn is_strict_merge(&self) -> bool {
        self.mode == ConflictMode::Merge && !self.has_sloppy_quorum
    }

    pub(super) fn regular_count(&self) -> usize {
        self.columns
            .iter()
            .filter(|column| column.place_in_key.is_none() && !column.is_static)
            .count()
    }

    pub(super) fn has_causal_set(&self) -> bool {
        self.columns.iter().any(|column| column.counts.is_some())
    }

    /// Returns a row that has only its key.
    pub(super) fn empty_row(&self, key: &KeyCells) -> Cells {
        self.columns.iter().map(|column| column.place_in_key.map(|at| key.0[at].clone())).collect()
    }

    pub(super) fn decode<T: TypedRow>(&self, cells: Cells) -> Result<T, String> {
        decode_cells(&self.decoded_as, cells).map_err(|error| error.to_string())
    }

    /// Reverses [`Self::encode`].
    pub(super) fn decode_encoded<T: TypedRow>(&self, cells: Cells) -> Result<T, String> {
        decode_cells(&self.encoded_as, cells).map_err(|error| error.to_string())
    }

    /// Serializes a value with its sets and maps sorted, so that equal values have equal bytes.
    pub(in crate::table) fn encode<T: TypedRow>(&self, value: &T) -> Result<Cells, String> {
        let mut cells = cells(value, &self.encoded_as)?;
        for (cell, column) in cells.iter_mut().zip(&self.columns) {
            let kind = column.counts.as_ref().unwrap_or(&column.kind);
            // An invalid value matters only if it is written, and the node then refuses it.
            if let Some(Ok(sorted)) = cell.as_ref().map(|cell| collection::normalise(kind, cell)) {
                *cell = Some(Bytes::from(sorted.into_owned()));
            }
        }
        Ok(cells)
    }

    /// Decodes the versions of each row in a page. The server never splits a row between pages.
    pub(in crate::table) fn page<T: TypedRow>(
        &self,
        page: QueryResult,
        reads_hidden: bool,
    ) -> Result<Vec<Versions<T>>, String> {
        self.rows(page, reads_hidden)?.into_iter().map(|row| self.versions(row)).collect()
    }

    pub(super) fn versions<T: TypedRow>(&self, row: StoredRow) -> Result<Versions<T>, String> {
        let versions = row.versions.into_iter().filter(|_| row.exists);
        let versions = versions.map(|cells| self.decode(cells)).collect::<Result<_, _>>()?;
        Ok(Versions::new(versions, row.context).with_warnings(row.warnings))
    }

    pub(super) fn rows(
        &self,
        page: QueryResult,
        reads_hidden: bool,
    ) -> Result<Vec<StoredRow>, String> {
        let page = Answer::read(page).map_err(|why| why.to_string())?;
        let inspected = if self.inspects(reads_hidden) { &self.inspected[..] } else { &[] };
        // A context names its row, so only the versions of one row have equal contexts.
        let rows =
            page.rows.chunk_by(|one, other| one.raw(0).is_some() && one.raw(0) == other.raw(0));
        let rows = rows.map(|siblings| self.row(siblings, inspected, &page.warnings));
        rows.collect::<Result<_, _>>().map_err(|why| why.to_string())
    }

    fn inspects(&self, reads_hidden: bool) -> bool {
        reads_hidden || self.mode == ConflictMode::Lww
    }

    fn row(
        &self,
        siblings: &[Row],
        inspected: &[usize],
        warnings: &[String],
    ) -> Result<StoredRow, ValueError> {
        let end = BEFORE + self.columns.len();
        let mapped = |row: &Row| (BEFORE..end).map(|at| row.raw(at).cloned()).collect::<Cells>();
        let extras = |row: &Row| row.cells().iter().skip(end + inspected.len()).cloned().collect();
        let head = &siblings[0];
        let is_live = head.raw(1).is_some_and(|count| count.iter().any(|byte| *byte != 0));
        let mut row = StoredRow {
            versions: siblings.iter().map(mapped).collect(),
            extras: siblings.iter().map(extras).collect(),
            is_live,
            exists: is_live,
            is_incomplete: warnings.iter().any(|warning| warning.contains(STAND_IN)),
            context: head
                .raw(0)
                .map(|bytes| Context::from_bytes(bytes.to_vec()))
                .unwrap_or_default(),
            write_time_us: 0,
            warnings: warnings.to_vec(),
        };
        for (at, &index) in (end..).zip(inspected) {
            if self.mode == ConflictMode::Lww {
                row.write_time_us = row.write_time_us.max(number(head.raw(at)).unwrap_or(0));
                continue;
            }
            let hidden =
                self.columns[index].hidden_values(head.raw(BEFORE + index), head.raw(at))?;
            // Version n has the n-th hidden value of each column, or else the shown one.
            for (version, value) in (1..).zip(hidden) {
                if row.versions.len() == version {
                    row.versions.push(mapped(head));
                }
                row.versions[version][index] = value;
                // A row whose only value is hidden by a null has a sibling count of 0.
                row.exists = true;
            }
        }
        Ok(row)
    }
}

/// Decodes a `bigint` or a `timestamp`.
pub(super) fn number(cell: Option<&Bytes>) -> Option<i64> {
    cell?.first_chunk::<8>().copied().map(i64::from_be_bytes)
}

/// Asks for a table's options, and retries transient errors.
async fn conflict_options(
    session: &Session,
    statements: &Statements,
) -> Result<ConflictOptions, TableError> {
    let table = || statements.table.clone();
    let name = statements.shape.key[0].table_spec();
    let mut attempts = Attempts::new();
    loop {
        let retried = match session.conflict_options(name.ks_name(), name.table_name()).await {
            Ok(options) => return options.ok_or_else(|| TableError::NoTable { table: table() }),
            Err(error) => attempts.read_failed(error).await,
        };
        retried.map_err(|source| TableError::Read { table: table(), source })?;
    }
}

/// If the field for a column is a `CausalSet`, returns the type of its map of counts.
///
/// Such a field accepts both a set and a map. So does a dynamic value, but that accepts a blob too.
fn causal_set_counts<T: TypedRow>(
    columns: &[ColumnSpec<'static>],
    index: usize,
) -> Option<ColumnType<'static>> {
    let ColumnType::Collection {
        typ: CollectionType::Set(of) | CollectionType::Map(of, _), ..
    } = columns[index].typ()
    else {
        return None;
    };
    let accepts = |typ: ColumnType<'static>| {
        let mut columns = columns.to_vec();
        columns[index] = retyped(&columns[index], typ);
        fits::<T>(&columns)
    };
    let set = ColumnType::Collection { frozen: false, typ: CollectionType::Set(of.clone()) };
    let typ = CollectionType::Map(of.clone(), Box::new(ColumnType::Native(NativeType::Int)));
    let map = ColumnType::Collection { frozen: false, typ };
    let is_dynamic = accepts(ColumnType::Native(NativeType::Blob));
    (!is_dynamic && accepts(set) && accepts(map.clone())).then_some(map)
}

fn fits<T: TypedRow>(columns: &[ColumnSpec<'_>]) -> bool {
    <T as DeserializeRow<'_, '_>>::type_check(columns).is_ok()
}

fn retyped(column: &ColumnSpec<'static>, typ: ColumnType<'static>) -> ColumnSpec<'static> {
    ColumnSpec::owned(column.name().to_owned(), typ, column.table_spec().clone())
}

fn column_kind(metadata: &ClusterState, column: &ColumnSpec<'_>) -> Option<ColumnKind> {
    let table = column.table_spec();
    let table = metadata.get_keyspace(table.ks_name())?.tables.get(table.table_name())?;
    Some(table.columns.get(column.name())?.kind.clone())
}

fn static_names(metadata: &ClusterState, shape: &Shape) -> Option<Vec<String>> {
    let table = shape.key[0].table_spec();
    let table = metadata.get_keyspace(table.ks_name())?.tables.get(table.table_name())?;
    let statics = table.columns.iter().filter(|(_, column)| column.kind == ColumnKind::Static);
    Some(statics.map(|(name, _)| name.clone()).collect())
}
