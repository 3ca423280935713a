//! What is selected of a row: the list after SELECT or RETURNING, resolved against a table.
//!
//! Every living version of a stored row is a result row. `context()`, `sibling_count()` and
//! `token()` are the stored row's own, the same in all of its result rows; `writetime()` is the
//! version's clock, or the cell's in a table of last-write-wins, `writenode()` the node that wrote
//! the version, and `ttl()` what is left of a column's life. Where one item is an aggregate there is
//! one result row, and the other items show what they are in the first row.
//!
//! Columns are called as Cassandra calls them: by their alias, their name, or the call as it would
//! be written (`writetime(v)`, `system.token(k)`, `count`); our own functions are `context()`,
//! `sibling_count()`, `writetime()` of the whole version, and `writenode()`. Callers: SELECT and
//! RETURNING; `answer` writes the cells. Pure.

mod expression;

use std::sync::Arc;

use schema::{Column, ColumnKind, Conflict, Table};
use sql::{FunctionId, Name, Qualified, Select, Selection, Selector, Term};
use types::CqlType;

use super::bind::{Bound, BoundValues, Expression, Markers};
use super::column;
use super::error::PlanError;
use super::functions::Function;
use super::total::Total;

/// What is selected of the rows of a table.
#[derive(Debug)]
pub(super) struct Projection {
    /// The table.
    pub(super) table: Arc<Table>,
    /// The columns of the result.
    pub(super) columns: wire::Columns,
    /// What each of them shows.
    pub(super) items: Vec<Item>,
    /// Columns that the table once had.
    pub(super) dropped: Vec<u32>,
    /// Columns that all rows of a partition share.
    pub(super) statics: Vec<u32>,
    /// The constants and markers among the items.
    terms: Vec<Expression>,
}

/// One column of a result.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Item {
    /// What each row has.
    Each(Shown),
    /// What all rows have together; without anything shown, how many they are.
    Total(Total, Option<Shown>),
    /// What is made of such, each of which is a [part](Of::Part).
    Made(Shown, Vec<Item>),
}

/// Something to show, with its type.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Shown {
    pub(super) kind: CqlType,
    pub(super) of: Of,
}

/// What something is shown of.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Of {
    /// The part of the partition key at this place.
    Partition(usize),
    /// The part of the clustering key at this place.
    Clustering(usize),
    /// The column with this id, which may be static.
    Regular(u32),
    /// The sealed context of the row.
    Context,
    /// How many versions live.
    SiblingCount,
    /// Where the row lies on the ring.
    Token,
    /// Where the row with this partition key would lie.
    OtherToken(Vec<Shown>),
    /// When the column with this id was written; null where it is.
    WriteTime(u32),
    /// When the version was written.
    VersionTime,
    /// The node that wrote the version.
    WriteNode,
    /// How many seconds the column with this id has left.
    Ttl(u32),
    /// When this element of the column with this id was written.
    ElementTime(u32, Inner),
    /// How many seconds it has left.
    ElementTtl(u32, Inner),
    /// When each element of the column with this id was written, or each between two keys.
    ElementTimes(u32, Ends),
    /// How many seconds each of them has left.
    ElementTtls(u32, Ends),
    /// The constant or marker with this number.
    Term(usize),
    /// What a function gives for arguments.
    Call(Function, Vec<Shown>),
    /// A value as one of another type.
    Cast(Box<Shown>, CqlType),
    /// The element of a collection under the key that is the term with this number.
    Element(Box<Shown>, usize),
    /// What all rows together have in this place of an [`Item::Made`].
    Part(usize),
    /// The field at this place of a value of a user-defined type.
    Field(Box<Shown>, usize),
}

/// An element of a column that is written by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Inner {
    /// Of a map or a set the one whose key is the term with this number.
    Element(usize),
    /// The field at this place.
    Field(usize),
}

/// The keys from which and up to which elements are meant, both included: terms by their numbers.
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
    /// The aggregates inside of the item that is being resolved.
    parts: Vec<Item>,
}

/// How many columns a result may have: `*` may be named more than once.
pub(super) const COLUMNS_MAX: usize = 16_384;

impl Projection {
    /// Resolves a list after RETURNING, which has no bind markers.
    pub(super) fn new(table: &Arc<Table>, selections: &[Selection]) -> Result<Self, PlanError> {
        // A marker that these have taken is missing where the others are counted, and so refused.
        Self::resolve(table, selections, &mut Markers::none(), false)
    }

    /// Resolves what a SELECT asks for.
    pub(super) fn of(
        select: &Select,
        table: &Arc<Table>,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        Self::resolve(table, &select.selections, markers, select.is_json)
    }

    /// Resolves what the rows of a group have in common.
    pub(super) fn of_group(
        table: &Arc<Table>,
        by: &[Selection],
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        Self::resolve(table, by, markers, false)
    }

    fn resolve(
        table: &Arc<Table>,
        selections: &[Selection],
        markers: &mut Markers,
        is_json: bool,
    ) -> Result<Self, PlanError> {
        let mut resolver = Resolver { table, markers, terms: Vec::new(), parts: Vec::new() };
        let mut named = Vec::new();
        for selection in selections {
            match &selection.selector {
                Selector::All => named.extend(all(table)),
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
        let kinds: Vec<_> = named.iter().map(|one| one.item.kind()).collect();
        let spec = |(one, ty)| wire::ColumnSpec {
            keyspace: &table.keyspace,
            table: &table.name,
            name: Named::name(one),
            ty,
        };
        let columns = wire::Columns::new(&named.iter().zip(&kinds).map(spec).collect::<Vec<_>>());
        let items = named.into_iter().map(|one| one.item).collect();
        let dropped = table.dropped().map(|id| id.0).collect();
        let statics = table.statics().map(|column| column.id.0).collect();
        let (table, terms) = (Arc::clone(table), resolver.terms);
        Ok(Self { table, columns, items, dropped, statics, terms })
    }

    /// Whether the result is one row about all rows.
    pub(super) fn is_total(&self) -> bool {
        self.items.iter().any(|item| !matches!(item, Item::Each(_)))
    }

    /// Whether it is nothing but the number of rows, for which no row has to be looked into.
    pub(super) fn is_count(&self) -> bool {
        self.items.iter().all(|item| matches!(item, Item::Total(_, None)))
    }

    /// Whether `context()` is selected.
    pub(super) fn shows_context(&self) -> bool {
        self.shown().any(|shown| shown.has(&|of| *of == Of::Context))
    }

    /// Whether some item shows one of these; arguments of functions count too.
    pub(super) fn shows(&self, is_it: &impl Fn(&Of) -> bool) -> bool {
        self.shown().any(|shown| shown.has(is_it))
    }

    /// The values of the constants and markers in one request.
    pub(super) fn bind(&self, values: &BoundValues<'_>) -> Result<Vec<Option<Vec<u8>>>, PlanError> {
        let bind = |term: &Expression| match term.bind(values)? {
            Bound::Value(value) => Ok(Some(value.into_owned())),
            Bound::Null => Ok(None),
            Bound::Unset => Err(PlanError::Unset { name: term.name().to_owned() }),
        };
        self.terms.iter().map(bind).collect()
    }

    fn shown(&self) -> impl Iterator<Item = &Shown> {
        self.items.iter().flat_map(Item::parts).filter_map(|item| match item {
            Item::Each(shown) | Item::Total(_, Some(shown)) => Some(shown),
            Item::Total(_, None) | Item::Made(..) => None,
        })
    }
}

impl Item {
    /// What it is made of, or the item itself.
    fn parts(&self) -> &[Self] {
        match self {
            Self::Made(_, parts) => parts,
            item => std::slice::from_ref(item),
        }
    }

    fn kind(&self) -> CqlType {
        match self {
            Self::Each(shown) | Self::Made(shown, _) => shown.kind.clone(),
            Self::Total(total, shown) => total.kind(shown.as_ref().map(|shown| &shown.kind)),
        }
    }
}

impl Shown {
    /// A column of the table; none where it is nothing that each row has.
    pub(super) fn of_column(column: &Column) -> Option<Self> {
        match of_column(column).item {
            Item::Each(shown) => Some(shown),
            Item::Total(..) | Item::Made(..) => None,
        }
    }

    fn has(&self, is_it: &impl Fn(&Of) -> bool) -> bool {
        is_it(&self.of)
            || match &self.of {
                Of::Call(_, arguments) | Of::OtherToken(arguments) => {
                    arguments.iter().any(|argument| argument.has(is_it))
                }
                Of::Cast(of, _) | Of::Element(of, _) | Of::Field(of, _) => of.has(is_it),
                _ => false,
            }
    }
}

impl Named {
    fn name(&self) -> &str {
        &self.name
    }

    fn each(kind: CqlType, of: Of, name: impl Into<String>) -> Self {
        Self { item: Item::Each(Shown { kind, of }), name: name.into() }
    }
}

/// `*`: keys first, then the others by name.
fn all(table: &Table) -> impl Iterator<Item = Named> {
    table.columns.iter().map(of_column)
}

fn of_column(column: &Column) -> Named {
    let of = match column.kind {
        ColumnKind::Partition(at) => Of::Partition(usize::from(at)),
        ColumnKind::Clustering(at, _) => Of::Clustering(usize::from(at)),
        ColumnKind::Static | ColumnKind::Regular => Of::Regular(column.id.0),
    };
    Named::each(column.ty.clone(), of, &column.name)
}

impl Resolver<'_, '_> {
    /// What a selector shows. A constant is of the type that is preferred, if it can be one.
    fn item(
        &mut self,
        selector: &Selector,
        preferred: Option<&CqlType>,
    ) -> Result<Named, PlanError> {
        match selector {
            Selector::All => Err(PlanError::unsupported("* inside a call")),
            Selector::Column(name) => Ok(of_column(column::named(self.table, name)?)),
            Selector::CountRows => {
                Ok(Named { item: Item::Total(Total::Count, None), name: "count".to_owned() })
            }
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
        }
    }

    fn call(&mut self, function: &Qualified, arguments: &[Selector]) -> Result<Named, PlanError> {
        let unknown = || PlanError::UnknownFunction { function: function.to_string() };
        if function.keyspace.as_ref().is_some_and(|name| name.text != "system") {
            return Err(unknown());
        }
        let name = function.name.text.as_str();
        let id = sql::Function::find(name).map(|function| function.id);
        match id {
            Some(FunctionId::Context) => {
                no_arguments(name, arguments)?;
                Ok(Named::each(CqlType::Blob, Of::Context, "context()"))
            }
            Some(FunctionId::SiblingCount) => {
                no_arguments(name, arguments)?;
                Ok(Named::each(CqlType::Int, Of::SiblingCount, "sibling_count()"))
            }
            Some(FunctionId::WriteNode) => {
                no_arguments(name, arguments)?;
                Ok(Named::each(CqlType::Text, Of::WriteNode, "writenode()"))
            }
            Some(FunctionId::WriteTime)
                if arguments.is_empty() && self.table.conflict == Conflict::Siblings =>
            {
                Ok(Named::each(CqlType::Bigint, Of::VersionTime, "writetime()"))
            }
            Some(FunctionId::Token) => self.token(arguments),
            Some(id @ (FunctionId::WriteTime | FunctionId::MaxWriteTime | FunctionId::Ttl))
                if let Some((column, part)) = part_of(arguments) =>
            {
                self.of_part(id, name, column, part)
            }
            Some(FunctionId::WriteTime | FunctionId::MaxWriteTime) => {
                self.of_regular("writetime", name, arguments, Of::WriteTime, CqlType::Bigint)
            }
            Some(FunctionId::Ttl) => self.of_regular("ttl", name, arguments, Of::Ttl, CqlType::Int),
            _ => self.of_values(name, arguments)?.ok_or_else(unknown),
        }
    }

    /// `token(a, b)` of the row's own partition key, or of other values of its types.
    fn token(&mut self, arguments: &[Selector]) -> Result<Named, PlanError> {
        let key: Vec<&Column> = self.table.partition_key().collect();
        let named = arguments.iter().map(|argument| match argument {
            Selector::Column(Name { text, .. }) => Some(text),
            _ => None,
        });
        let is_own = named.eq(key.iter().map(|column| Some(&column.name)));
        let names: Vec<_> = arguments.iter().map(ToString::to_string).collect();
        let name = format!("system.token({})", names.join(", "));
        if is_own {
            return Ok(Named::each(CqlType::Bigint, Of::Token, name));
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
                    let at = self.bound(term, &column.name, &column.ty)?;
                    Shown { kind: column.ty.clone(), of: Of::Term(at) }
                }
                other => self.each(other, None)?.0,
            };
            if value.kind != column.ty {
                return Err(refused());
            }
            values.push(value);
        }
        Ok(Named::each(CqlType::Bigint, Of::OtherToken(values), name))
    }

    /// When a part of a column was written, or how long it has left.
    fn of_part(
        &mut self,
        id: FunctionId,
        called: &str,
        column: &Name,
        part: &Selector,
    ) -> Result<Named, PlanError> {
        let column = column::named(self.table, column)?;
        let is_ttl = id == FunctionId::Ttl;
        let one = if is_ttl { Of::ElementTtl } else { Of::ElementTime };
        let many = if is_ttl { Of::ElementTtls } else { Of::ElementTimes };
        let kind = if is_ttl { CqlType::Int } else { CqlType::Bigint };
        let (shown, inner) = match part {
            Selector::Element { key, .. } => {
                let at = self.bound(key, &column.name, key_of(column, called)?)?;
                (format!("[{key}]"), Inner::Element(at))
            }
            Selector::Field { field, .. } => {
                (format!(".{field}"), Inner::Field(place_of(column, field)?))
            }
            Selector::Slice { from, to, .. } if id != FunctionId::MaxWriteTime => {
                return self.of_slice(called, column, [from.as_ref(), to.as_ref()], many, kind);
            }
            _ => {
                let takes = "one column".to_owned();
                return Err(PlanError::Arguments { function: called.to_owned(), takes });
            }
        };
        let name = format!("{called}({}{shown})", column.name);
        Ok(Named::each(kind, one(column.id.0, inner), name))
    }

    /// The same of the elements from one key to another, which have to be written one by one.
    fn of_slice(
        &mut self,
        called: &str,
        column: &Column,
        ends: [Option<&Term>; 2],
        of: fn(u32, Ends) -> Of,
        kind: CqlType,
    ) -> Result<Named, PlanError> {
        let by = key_of(column, called)?;
        if self.table.conflict != Conflict::Lww || !is_collection(&column.ty) {
            let takes = format!("all of {}, whose elements are written together", column.name);
            return Err(PlanError::Arguments { function: called.to_owned(), takes });
        }
        let [from, to] = ends.map(|end| end.map(ToString::to_string).unwrap_or_default());
        let name = format!("{called}({}[{from}..{to}])", column.name);
        let bound = |end: Option<&Term>| end.map(|end| self.bound(end, &column.name, by));
        let [from, to] = ends.map(bound);
        let ends = Ends { from: from.transpose()?, to: to.transpose()? };
        Ok(Named::each(list_of(kind), of(column.id.0, ends), name))
    }

    /// A function of one column outside the key.
    fn of_regular(
        &self,
        function: &'static str,
        called: &str,
        arguments: &[Selector],
        of: fn(u32) -> Of,
        kind: CqlType,
    ) -> Result<Named, PlanError> {
        let [Selector::Column(name)] = arguments else {
            let takes = "one column".to_owned();
            return Err(PlanError::Arguments { function: called.to_owned(), takes });
        };
        let column = column::named(self.table, name)?;
        if column.kind.is_key() {
            return Err(PlanError::FunctionOfKey { function, column: column.name.clone() });
        }
        let name = format!("{called}({})", column.name);
        let is_many = self.table.conflict == Conflict::Lww && is_collection(&column.ty);
        let of_all = |of: fn(u32, Ends) -> Of| of(column.id.0, Ends::default());
        // Each element has its own.
        Ok(match function {
            "ttl" if is_many => Named::each(list_of(kind), of_all(Of::ElementTtls), name),
            _ if is_many && called == "writetime" => {
                Named::each(list_of(kind), of_all(Of::ElementTimes), name)
            }
            _ => Named::each(kind, of(column.id.0), name),
        })
    }
}

/// The type of what names an element of a column, where `called` can be asked of one.
fn key_of<'c>(column: &'c Column, called: &str) -> Result<&'c CqlType, PlanError> {
    match column.ty.thawed() {
        CqlType::Map(key, _) => Ok(key),
        CqlType::Set(of) => Ok(of),
        _ => {
            let takes = "one column, or elements of a map or a set".to_owned();
            Err(PlanError::Arguments { function: called.to_owned(), takes })
        }
    }
}

fn list_of(kind: CqlType) -> CqlType {
    CqlType::List(Box::new(kind))
}

/// The place of a field in the user-defined type of a column.
fn place_of(column: &Column, field: &Name) -> Result<usize, PlanError> {
    let place = match column.ty.thawed() {
        CqlType::User(user) => user.place_of(&field.text),
        _ => None,
    };
    place.ok_or_else(|| PlanError::NoField {
        name: column.name.clone(),
        kind: column.ty.clone(),
        field: field.text.clone(),
    })
}

/// The part of a column that a function is given, behind the column, if it is one.
fn part_of(arguments: &[Selector]) -> Option<(&Name, &Selector)> {
    let [part] = arguments else { return None };
    let (Selector::Element { of, .. } | Selector::Field { of, .. } | Selector::Slice { of, .. }) =
        part
    else {
        return None;
    };
    match of.as_ref() {
        Selector::Column(column) => Some((column, part)),
        _ => None,
    }
}

fn no_arguments(function: &str, arguments: &[Selector]) -> Result<(), PlanError> {
    if arguments.is_empty() {
        return Ok(());
    }
    let takes = "nothing".to_owned();
    Err(PlanError::Arguments { function: function.to_owned(), takes })
}

/// Whether a column of this type has elements that are written one by one.
pub(super) fn is_collection(kind: &CqlType) -> bool {
    matches!(kind, CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) | CqlType::User(_))
}
