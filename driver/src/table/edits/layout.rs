//! What `edits_only` selects for one Rust type on one table, and how it decodes the result.
//!
//! A result row has the context, the sibling count and the type's columns. The `conflicts()` of a
//! merge table follow, or the `max_writetime()` of a last-write-wins table.

use std::sync::{Arc, PoisonError, Weak};

use bytes::Bytes;
use scylla::cluster::ClusterState;
use scylla::cluster::metadata::{CollectionType, ColumnKind, ColumnType, NativeType};
use scylla::deserialize::row::DeserializeRow;
use scylla::frame::response::result::ColumnSpec;
use scylla::response::query_result::QueryResult;
use types::{CqlType, ValueError, collection};

use super::terms::MappedColumn;
use crate::kind::{counters_as_bigints, is_counter, known};
use crate::stream::decode_cells;
use crate::table::cells::{Cells, cells};
use crate::table::shape::Shape;
use crate::table::statements::{Statements, quote};
use crate::table::stored::{BEFORE, Unreadable};
use crate::table::{KeyCells, short_name};
use crate::{Answer, ConflictMode, Context, Row, Session, TableError, TypedRow, Versions};

/// The options of a table, and the columns that a type maps.
#[derive(Debug)]
pub(in crate::table) struct Layout {
    pub(super) mode: ConflictMode,
    pub(in crate::table) selectors: String,
    pub(super) has_sloppy_quorum: bool,
    pub(super) columns: Vec<MappedColumn>,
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
    pub(super) exists: bool,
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
        if let Some(layout) = cached.filter(|it| it.metadata.ptr_eq(&Arc::downgrade(&metadata))) {
            return Ok(layout);
        }
        let options = statements.conflict_options(session).await?;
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
        (mode, has_sloppy_quorum): (ConflictMode, bool),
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
        let mut selectors = vec!["context(), sibling_count()".to_owned()];
        selectors.extend(columns.iter().map(|column| quote(&column.name)));
        let mut inspected = Vec::new();
        for column in columns.iter().filter(|it| it.place_in_key.is_none() && !it.is_counter) {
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
        Ok(Self {
            mode,
            selectors: selectors.join(", "),
            has_sloppy_quorum,
            columns,
            inspected,
            decoded_as,
            encoded_as,
            metadata: Arc::downgrade(metadata),
        })
    }

    pub(super) fn regular_count(&self) -> usize {
        self.columns.iter().filter(|it| it.place_in_key.is_none() && !it.is_static).count()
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

    /// Serializes a value with its sets and maps sorted, so that equal values have equal bytes.
    pub(super) fn encode<T: TypedRow>(&self, value: &T) -> Result<Cells, String> {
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

    /// Decodes the versions of each row in a page.
    pub(in crate::table) fn page<T: TypedRow>(
        &self,
        page: QueryResult,
    ) -> Result<Vec<Versions<T>>, Unreadable> {
        self.rows(page)?.into_iter().map(|row| self.versions(row)).collect()
    }

    pub(super) fn versions<T: TypedRow>(&self, row: StoredRow) -> Result<Versions<T>, Unreadable> {
        let versions = row.versions.into_iter().filter(|_| row.exists);
        let versions = versions.map(|cells| self.decode(cells)).collect::<Result<_, _>>();
        let versions = Versions::new(versions.map_err(Unreadable::BadResponse)?, row.context);
        Ok(versions.with_warnings(row.warnings))
    }

    pub(super) fn rows(&self, page: QueryResult) -> Result<Vec<StoredRow>, Unreadable> {
        let page = Answer::read(page).map_err(|why| Unreadable::BadResponse(why.to_string()))?;
        // A context names its row, so only the versions of one row have equal contexts.
        let rows =
            page.rows.chunk_by(|one, other| one.raw(0).is_some() && one.raw(0) == other.raw(0));
        let rows = rows.map(|siblings| self.row(siblings, &page.warnings));
        rows.collect::<Result<_, _>>().map_err(|why| Unreadable::BadResponse(why.to_string()))
    }

    fn row(&self, siblings: &[Row], warnings: &[String]) -> Result<StoredRow, ValueError> {
        let end = BEFORE + self.columns.len();
        let mapped = |row: &Row| (BEFORE..end).map(|at| row.raw(at).cloned()).collect::<Cells>();
        let head = &siblings[0];
        let mut row = StoredRow {
            versions: siblings.iter().map(mapped).collect(),
            exists: head.raw(1).is_some_and(|count| count.iter().any(|byte| *byte != 0)),
            context: head.raw(0).map(|it| Context::from_bytes(it.to_vec())).unwrap_or_default(),
            write_time_us: 0,
            warnings: warnings.to_vec(),
        };
        for (at, &index) in (end..).zip(&self.inspected) {
            if self.mode == ConflictMode::Lww {
                let time = head.raw(at).and_then(|time| time.first_chunk::<8>().copied());
                row.write_time_us = row.write_time_us.max(time.map_or(0, i64::from_be_bytes));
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
