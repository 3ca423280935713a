//! Resolves the selection list of SELECT or RETURNING against a table. `answer` evaluates it.
//!
//! Each live version of a stored row is a result row. `context()`, `sibling_count()` and `token()`
//! describe the stored row and are equal in all its result rows. `writetime()` is the write time of
//! the version, or of the cell in an LWW table. `writenode()` is the node that wrote the version,
//! and `ttl()` is a column's remaining time to live. If any item is an aggregate, there is one
//! result row, and the other items take their values from the first row.
//!
//! Result columns are named as in Cassandra: by alias, by column name, or by the text of the call
//! (`writetime(v)`, `system.token(k)`, `count`). Starling adds `conflicts()`, `context()`,
//! `expiry()`, `sibling_count()`, `version_vector()`, `writedot()`, `writenode()`, and
//! `writetime()` without arguments for a whole version.
//!
//! A counter is a `bigint` in expressions. A result column is a counter if it shows one, an
//! aggregate of one, or a value that is cast to one. Hints and functions insert such casts.

mod change;
mod expression;
mod write_time;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schema::{Column, ColumnKind, Conflict, Table};
use sql::{FunctionId, Name, Qualified, Select, Selection, Selector};
use types::CqlType;

pub(super) use self::change::ChangeField;
use super::bind::{Bound, BoundValues, Expression, Markers};
use super::column;
use super::error::{CounterError, PlanError};
use super::functions::Function;
use super::total::Aggregate;

/// A resolved selection list.
#[derive(Debug)]
pub(super) struct Projection {
    /// The table.
    pub(super) table: Arc<Table>,
    /// The columns of the result.
    pub(super) columns: wire::Columns,
    /// The source of each result column.
    pub(super) items: Vec<Item>,
    /// The type of each result column that contains user-defined types.
    pub(super) user_types: Vec<Option<CqlType>>,
    /// The ids of the table's dropped columns.
    pub(super) dropped: Vec<u32>,
    /// The ids of the table's static columns.
    pub(super) statics: BTreeSet<u32>,
    /// The ids of the table's counters.
    pub(super) counters: BTreeSet<u32>,
    /// The index in the table's columns of each non-frozen collection or UDT, by id.
    pub(super) collections: BTreeMap<u32, usize>,
    /// The ids of the columns whose `conflicts()` are selected.
    pub(super) conflicts: BTreeSet<u32>,
    /// In an LWW table, the ids of the non-frozen collections that no item uses.
    pub(super) unused: Vec<u32>,
    shows_context: bool,
    /// The constants and markers among the items.
    terms: Vec<Expression>,
}

/// One column of a result.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Item {
    /// A value computed for each row.
    Each(ResolvedSelector),
    /// An aggregate of its argument. Without an argument it is `count(*)`.
    Aggregate(Aggregate, Option<ResolvedSelector>),
    /// An expression over aggregates, which it refers to as [parts](ValueSource::Part).
    Made(ResolvedSelector, Vec<Item>),
}

/// A resolved selector and its type.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ResolvedSelector {
    pub(super) kind: CqlType,
    pub(super) of: ValueSource,
}

/// The source of a selector's value.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum ValueSource {
    /// The partition key column at this position.
    Partition(usize),
    /// The clustering column at this position.
    Clustering(usize),
    /// The column with this id, which may be static.
    Regular(u32),
    /// The hidden values of the column with this id, in a merge table.
    Conflicts(u32),
    /// The row's sealed causal context.
    Context,
    /// The number of live versions.
    SiblingCount,
    /// The row's token.
    Token,
    /// The write time of the column with this id, or null if the column is null.
    WriteTime(u32),
    /// The write time of the version.
    VersionTime,
    /// The node that wrote the version.
    WriteNode,
    /// The dot of the version.
    WriteDot,
    /// The row's version vector.
    VersionVector,
    /// The remaining TTL of the column with this id, in seconds.
    Ttl(u32),
    /// The write time of one element of the column with this id.
    ElementTime(u32, Inner),
    /// The remaining TTL of one element, in seconds.
    ElementTtl(u32, Inner),
    /// The write times of the elements of the column with this id within all of these slices.
    ElementTimes(u32, Vec<Ends>),
    /// The remaining TTLs of the same elements, in seconds.
    ElementTtls(u32, Vec<Ends>),
    /// The time at which the result row disappears.
    RowExpiry,
    /// The time at which the column with this id, or one element of it, becomes null.
    Expiry(u32, Option<Inner>),
    /// A property of an event of the change stream.
    Change(ChangeField),
    /// The constant or marker at this index.
    Term(usize),
    /// A function call.
    Call(Function, Vec<ResolvedSelector>),
    /// A cast to another type.
    Cast(Box<ResolvedSelector>, CqlType),
    /// The collection element whose key is the term at this index.
    Element(Box<ResolvedSelector>, usize),
    /// The operand at this index of an [`Item::Made`].
    Part(usize),
    /// The UDT field at this index.
    Field(Box<ResolvedSelector>, usize),
}

/// One element or field of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Inner {
    /// The map or set element whose key is the term at this index.
    Element(usize),
    /// The field at this index.
    Field(usize),
}

/// The inclusive bounds of a collection slice, as term indexes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Ends {
    pub(super) from: Option<usize>,
    pub(super) to: Option<usize>,
}

/// An item with its name.
struct Named {
    item: Item,
    name: String,
}

/// Resolves selectors.
struct Resolver<'t, 'm> {
    table: &'t Table,
    markers: &'m mut Markers,
    terms: Vec<Expression>,
    /// The aggregates nested in the item that is being resolved.
    parts: Vec<Item>,
    /// The ids of the columns whose `conflicts()` are selected.
    conflicts: BTreeSet<u32>,
    /// Whether the statement has USING CHANGES AFTER.
    reads_changes: bool,
}

/// The maximum number of result columns. A limit is needed because `*` may be repeated.
pub(super) const COLUMNS_MAX: usize = 16_384;

impl Projection {
    /// Resolves a RETURNING list, which allows no bind markers.
    pub(super) fn new(
        table: &Arc<Table>,
        selections: &[Selection],
        markers: &Markers,
    ) -> Result<Self, PlanError> {
        // A marker here is not recorded in the statement's markers, so `Markers::specs` rejects it.
        markers.forbidden(|none| Self::resolve(table, selections, none, None))
    }

    /// Resolves the selection list of a SELECT.
    pub(super) fn of(
        select: &Select,
        table: &Arc<Table>,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        Self::resolve(table, &select.selections, markers, Some(select))
    }

    /// Resolves the expressions of a GROUP BY.
    pub(super) fn of_group(
        table: &Arc<Table>,
        by: &[Selection],
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        Self::resolve(table, by, markers, None)
    }

    fn resolve(
        table: &Arc<Table>,
        selections: &[Selection],
        markers: &mut Markers,
        select: Option<&Select>,
    ) -> Result<Self, PlanError> {
        let is_json = select.is_some_and(|select| select.is_json);
        let reads_changes = select.is_some_and(|select| select.using.changes_after().is_some());
        let mut resolver = Resolver {
            table,
            markers,
            terms: Vec::default(),
            parts: Vec::default(),
            conflicts: BTreeSet::default(),
            reads_changes,
        };
        let mut named = Vec::new();
        for selection in selections {
            match &selection.selector {
                Selector::All => {
                    let mut columns = table.columns.iter();
                    columns.try_for_each(|it| resolver.markers.count(&it.name, &it.ty))?;
                    named.extend(all(table));
                    named.extend(change::all().filter(|_| reads_changes));
                }
                selector => {
                    let mut one = resolver.item(selector, None)?;
                    if !is_json {
                        one.item = resolver.whole(one.item);
                    }
                    if let Some(alias) = &selection.alias {
                        one.name.clone_from(&alias.text);
                    }
                    named.push(one);
                }
            }
            if named.len() > COLUMNS_MAX {
                return Err(PlanError::TooManySelections { max: COLUMNS_MAX });
            }
        }
        if is_json {
            named = vec![resolver.json(named)];
        }
        let counters = table.columns.iter().filter(|column| column.ty.is_counter());
        let counters = counters.map(|column| column.id.0).collect();
        let collections = table.columns.iter().enumerate();
        let collections = collections
            .filter(|(_, column)| !column.kind.is_key() && is_collection(&column.ty))
            .map(|(at, column)| (column.id.0, at))
            .collect();
        let kinds: Vec<_> = named.iter().map(|one| one.item.result_kind(table)).collect();
        let spec = |(one, ty)| wire::ColumnSpec {
            keyspace: &table.keyspace,
            table: &table.name,
            name: Named::name(one),
            ty,
        };
        let columns = wire::Columns::new(&named.iter().zip(&kinds).map(spec).collect::<Vec<_>>());
        let items = named.into_iter().map(|one| one.item).collect();
        let user_types = kinds.into_iter().map(|it| Some(it).filter(CqlType::has_user_type));
        let user_types = user_types.collect();
        let dropped = table.dropped().map(|id| id.0).collect();
        let statics = table.statics().map(|column| column.id.0).collect();
        let (table, terms, conflicts) = (Arc::clone(table), resolver.terms, resolver.conflicts);
        let mut projection = Self {
            table,
            columns,
            items,
            user_types,
            dropped,
            statics,
            counters,
            collections,
            conflicts,
            unused: Vec::new(),
            shows_context: false,
            terms,
        };
        projection.shows_context = projection.shows(&|of| *of == ValueSource::Context);
        if projection.table.conflict == Conflict::Lww {
            projection.unused = projection.unused_collections();
        }
        Ok(projection)
    }

    fn unused_collections(&self) -> Vec<u32> {
        if self.shows(&|of| *of == ValueSource::RowExpiry) {
            return Vec::new();
        }
        let unused = RefCell::new(self.collections.keys().copied().collect::<BTreeSet<_>>());
        // No selector matches, so all are visited.
        self.shows(&|of| {
            of.column().inspect(|id| _ = unused.borrow_mut().remove(id));
            false
        });
        unused.into_inner().into_iter().collect()
    }

    /// Whether any item is an aggregate.
    pub(super) fn is_total(&self) -> bool {
        self.items.iter().any(|item| !matches!(item, Item::Each(_)))
    }

    /// Whether the only items are `count(*)`, so that no column needs to be decoded.
    pub(super) fn is_count(&self) -> bool {
        self.items.iter().all(|item| matches!(item, Item::Aggregate(_, None)))
    }

    /// Whether `context()` is selected.
    pub(super) fn shows_context(&self) -> bool {
        self.shows_context
    }

    /// Whether any selector matches `is_it`, including function arguments.
    pub(super) fn shows(&self, is_it: &impl Fn(&ValueSource) -> bool) -> bool {
        self.shown().any(|shown| shown.has(is_it))
    }

    /// Binds the constants and markers for one request.
    pub(super) fn bind(&self, values: &BoundValues<'_>) -> Result<Vec<Option<Vec<u8>>>, PlanError> {
        let bind = |term: &Expression| match term.bind(values)? {
            Bound::Value(value) => Ok(Some(value.into_owned())),
            Bound::Null => Ok(None),
            Bound::Unset => Err(PlanError::Unset { name: term.name().to_owned() }),
        };
        self.terms.iter().map(bind).collect()
    }

    fn shown(&self) -> impl Iterator<Item = &ResolvedSelector> {
        self.items.iter().flat_map(Item::parts).filter_map(|item| match item {
            Item::Each(shown) | Item::Aggregate(_, Some(shown)) => Some(shown),
            Item::Aggregate(_, None) | Item::Made(..) => None,
        })
    }
}

impl Item {
    /// Returns the operands of an expression over aggregates, or else the item itself.
    fn parts(&self) -> &[Self] {
        match self {
            Self::Made(_, parts) => parts,
            item => std::slice::from_ref(item),
        }
    }

    /// Returns the type in the result metadata.
    fn result_kind(&self, table: &Table) -> CqlType {
        if self.is_counter(table) { CqlType::Counter } else { self.kind() }
    }

    fn is_counter(&self, table: &Table) -> bool {
        match self {
            Self::Aggregate(Aggregate::Count, _) | Self::Aggregate(_, None) => false,
            Self::Each(shown) | Self::Aggregate(_, Some(shown)) => shown.is_counter(table, &[]),
            Self::Made(shown, parts) => shown.is_counter(table, parts),
        }
    }

    fn kind(&self) -> CqlType {
        match self {
            Self::Each(shown) | Self::Made(shown, _) => shown.kind.clone(),
            Self::Aggregate(total, shown) => total.kind(shown.as_ref().map(|shown| &shown.kind)),
        }
    }
}

impl ValueSource {
    /// The id of the regular or static column that it reads directly.
    pub(super) fn column(&self) -> Option<u32> {
        match self {
            Self::Regular(id)
            | Self::Conflicts(id)
            | Self::WriteTime(id)
            | Self::Ttl(id)
            | Self::Expiry(id, _)
            | Self::ElementTime(id, _)
            | Self::ElementTtl(id, _)
            | Self::ElementTimes(id, _)
            | Self::ElementTtls(id, _) => Some(*id),
            Self::Partition(_)
            | Self::Clustering(_)
            | Self::Context
            | Self::SiblingCount
            | Self::Token
            | Self::RowExpiry
            | Self::VersionTime
            | Self::WriteNode
            | Self::WriteDot
            | Self::VersionVector
            | Self::Change(_)
            | Self::Term(_)
            | Self::Call(..)
            | Self::Cast(..)
            | Self::Element(..)
            | Self::Part(_)
            | Self::Field(..) => None,
        }
    }
}

impl ResolvedSelector {
    /// Returns the selector for a table column, or `None` if it is not a per-row item.
    pub(super) fn of_column(column: &Column) -> Option<Self> {
        match of_column(column).item {
            Item::Each(shown) => Some(shown),
            Item::Aggregate(..) | Item::Made(..) => None,
        }
    }

    /// Whether the value is a counter. `parts` are the aggregates that it may refer to.
    fn is_counter(&self, table: &Table, parts: &[Item]) -> bool {
        match &self.of {
            // A hint such as `(blob)n` keeps the source and changes the type.
            _ if self.kind != CqlType::Bigint => false,
            ValueSource::Regular(id) if table.conflict.has_counters() => {
                table.columns.iter().any(|column| column.id.0 == *id && column.ty.is_counter())
            }
            ValueSource::Cast(_, to) => to.is_counter(),
            ValueSource::Part(at) => parts.get(*at).is_some_and(|part| part.is_counter(table)),
            _ => false,
        }
    }

    /// Marks a `bigint` as a counter, if `is_counter` is set.
    fn counter_if(self, is_counter: bool) -> Self {
        if !is_counter {
            return self;
        }
        Self { kind: CqlType::Bigint, of: ValueSource::Cast(Box::new(self), CqlType::Counter) }
    }

    /// Whether the selector or one of its operands matches `is_it`.
    pub(super) fn has(&self, is_it: &impl Fn(&ValueSource) -> bool) -> bool {
        is_it(&self.of)
            || match &self.of {
                ValueSource::Call(_, arguments) => {
                    arguments.iter().any(|argument| argument.has(is_it))
                }
                ValueSource::Cast(of, _)
                | ValueSource::Element(of, _)
                | ValueSource::Field(of, _) => of.has(is_it),
                _ => false,
            }
    }
}

impl Named {
    fn name(&self) -> &str {
        &self.name
    }

    fn each(kind: CqlType, of: ValueSource, name: impl Into<String>) -> Self {
        Self { item: Item::Each(ResolvedSelector { kind, of }), name: name.into() }
    }
}

/// Expands `*`: key columns first, then the others by name.
fn all(table: &Table) -> impl Iterator<Item = Named> {
    table.columns.iter().map(of_column)
}

fn of_column(column: &Column) -> Named {
    let of = match column.kind {
        ColumnKind::Partition(at) => ValueSource::Partition(usize::from(at)),
        ColumnKind::Clustering(at, _) => ValueSource::Clustering(usize::from(at)),
        ColumnKind::Static | ColumnKind::Regular => ValueSource::Regular(column.id.0),
    };
    let kind = if column.ty.is_counter() { CqlType::Bigint } else { column.ty.clone() };
    Named::each(kind, of, &column.name)
}

impl Resolver<'_, '_> {
    /// Resolves a selector. A constant takes the `preferred` type if it is valid for it.
    fn item(
        &mut self,
        selector: &Selector,
        preferred: Option<&CqlType>,
    ) -> Result<Named, PlanError> {
        let named = match selector {
            Selector::All => Err(PlanError::unsupported("* inside a call")),
            Selector::Column(name) => Ok(of_column(column::named(self.table, name)?)),
            Selector::CountRows => Ok(Named {
                item: Item::Aggregate(Aggregate::Count, None),
                name: "count".to_owned(),
            }),
            Selector::Call { function, arguments } => self.call(function, arguments),
            Selector::Cast { selector, kind } => self.cast(selector, kind),
            Selector::Field { of, field } => self.field(of, field),
            Selector::Element { of, key } => self.element(of, key),
            Selector::Slice { of, from, to } => self.slice(of, from.as_ref(), to.as_ref()),
            Selector::Term(term) => self.term(term, preferred),
            Selector::Hinted { .. }
            | Selector::Negated(_)
            | Selector::Arithmetic { .. }
            | Selector::List(_)
            | Selector::Set(_)
            | Selector::Map(_)
            | Selector::Fields(_)
            | Selector::Tuple(_) => self.expression(selector, preferred),
        }?;
        self.markers.count(&named.name, &named.item.kind())?;
        Ok(named)
    }

    fn call(&mut self, function: &Qualified, arguments: &[Selector]) -> Result<Named, PlanError> {
        let unknown = || PlanError::UnknownFunction { function: function.to_string() };
        if function.keyspace.as_ref().is_some_and(|name| name.text != "system") {
            return Err(unknown());
        }
        let name = function.name.text.as_str();
        let id = sql::Function::find(name).map(|function| function.id);
        if let Some(change) = self.change(name, arguments)? {
            return Ok(change);
        }
        match id {
            Some(FunctionId::Conflicts) => self.conflicts(arguments),
            Some(FunctionId::IdempotencyKey) => Err(CounterError::KeySelection.into()),
            Some(FunctionId::Context) => {
                no_arguments(name, arguments)?;
                Ok(Named::each(CqlType::Blob, ValueSource::Context, "context()"))
            }
            Some(FunctionId::SiblingCount) => {
                no_arguments(name, arguments)?;
                Ok(Named::each(CqlType::Int, ValueSource::SiblingCount, "sibling_count()"))
            }
            Some(FunctionId::VersionVector) => {
                no_arguments(name, arguments)?;
                Ok(Named::each(CqlType::Text, ValueSource::VersionVector, "version_vector()"))
            }
            Some(FunctionId::WriteDot) => {
                no_arguments(name, arguments)?;
                Ok(Named::each(CqlType::Text, ValueSource::WriteDot, "writedot()"))
            }
            Some(FunctionId::WriteNode) => {
                no_arguments(name, arguments)?;
                Ok(Named::each(CqlType::Text, ValueSource::WriteNode, "writenode()"))
            }
            Some(FunctionId::WriteTime)
                if arguments.is_empty() && self.table.conflict == Conflict::Siblings =>
            {
                Ok(Named::each(CqlType::Bigint, ValueSource::VersionTime, "writetime()"))
            }
            Some(FunctionId::Token) => self.token(arguments),
            Some(FunctionId::Expiry) if arguments.is_empty() => {
                Ok(Named::each(CqlType::Timestamp, ValueSource::RowExpiry, "expiry()"))
            }
            Some(
                id @ (FunctionId::WriteTime
                | FunctionId::MaxWriteTime
                | FunctionId::Ttl
                | FunctionId::Expiry),
            ) => self.write_time(id, name, arguments),
            _ => self.of_values(name, arguments)?.ok_or_else(unknown),
        }
    }

    /// Resolves `conflicts(column)`.
    fn conflicts(&mut self, arguments: &[Selector]) -> Result<Named, PlanError> {
        let [Selector::Column(name)] = arguments else { return Err(PlanError::Conflicts) };
        let column = column::named(self.table, name)?;
        if !self.table.conflict.is_merge() || column.kind.is_key() || column.ty.is_counter() {
            return Err(PlanError::Conflicts);
        }
        self.conflicts.insert(column.id.0);
        let frozen = |kind| CqlType::Frozen(Box::new(kind));
        let item = column.ty.clone();
        let item = if is_collection(&item) { frozen(item) } else { item };
        let (kind, of) =
            (frozen(CqlType::List(Box::new(item))), ValueSource::Conflicts(column.id.0));
        Ok(Named::each(kind, of, format!("conflicts({})", column.name)))
    }

    /// Resolves `token(a, b)`, of the row's own partition key or of other values of the same types.
    fn token(&mut self, arguments: &[Selector]) -> Result<Named, PlanError> {
        let key: Vec<&Column> = self.table.partition_key().collect();
        let named = arguments.iter().map(|argument| match argument {
            Selector::Column(Name { text, .. }) => Some(text),
            _ => None,
        });
        let is_own = named.eq(key.iter().map(|column| Some(&column.name)));
        let name_of = |argument: &Selector| match argument {
            Selector::Column(name) => name.text.clone(),
            Selector::Term(term) => expression::name_of(term),
            other => other.to_string(),
        };
        let names: Vec<_> = arguments.iter().map(name_of).collect();
        let name = format!("system.token({})", names.join(", "));
        if is_own {
            return Ok(Named::each(CqlType::Bigint, ValueSource::Token, name));
        }
        let refused = || {
            let kinds: Vec<_> = key.iter().map(|column| column.ty.to_string()).collect();
            let takes = format!("a partition key, which is ({})", kinds.join(", "));
            PlanError::Arguments { function: "token".to_owned(), takes }
        };
        if arguments.len() != key.len() {
            return Err(refused());
        }
        let mut values = Vec::with_capacity(key.len());
        for (argument, column) in arguments.iter().zip(&key) {
            let value = match argument {
                Selector::Term(term) => {
                    let at = self.bound(term, "[selection]", &column.ty)?;
                    ResolvedSelector { kind: column.ty.clone(), of: ValueSource::Term(at) }
                }
                other => self.each(other, None)?.0,
            };
            if value.kind != column.ty {
                return Err(refused());
            }
            values.push(value);
        }
        Ok(Named::each(
            CqlType::Bigint,
            ValueSource::Call(Function::token(self.table), values),
            name,
        ))
    }
}

fn no_arguments(function: &str, arguments: &[Selector]) -> Result<(), PlanError> {
    if arguments.is_empty() {
        return Ok(());
    }
    let takes = "nothing".to_owned();
    Err(PlanError::Arguments { function: function.to_owned(), takes })
}

/// Whether the type is a non-frozen collection or UDT, whose elements can be written individually.
pub(super) fn is_collection(kind: &CqlType) -> bool {
    matches!(kind, CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) | CqlType::User(_))
}
