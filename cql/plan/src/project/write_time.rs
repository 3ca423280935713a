//! Resolves `writetime()`, `max_writetime()`, `ttl()` and `expiry()` of a column or of its parts.
//!
//! In an LWW or merge table, each element of a non-frozen collection and each field of a non-frozen
//! UDT is a separate cell. `writetime()` and `ttl()` of several cells are lists, and `expiry()` is
//! the latest. Every other column is stored as one value, and its parts share its write time and
//! TTL.

use schema::{Column, Conflict};
use sql::{FunctionId, Selector};
use types::CqlType;

use super::expression::called;
use super::{Ends, Inner, Item, Named, ResolvedSelector, Resolver, ValueSource, is_collection};
use crate::column;
use crate::error::PlanError;
use crate::functions::Function;

/// The cells of a multi-cell column that a selector reads.
enum Cells {
    /// The cells that lie within all of these slices.
    Many(Vec<Ends>),
    One(Inner),
}

impl Resolver<'_, '_> {
    /// Resolves a call of the function `id`, which the statement spells `function`.
    pub(super) fn write_time(
        &mut self,
        id: FunctionId,
        function: &str,
        arguments: &[Selector],
    ) -> Result<Named, PlanError> {
        let refused = |takes: &str| PlanError::Arguments {
            function: function.to_owned(),
            takes: takes.to_owned(),
        };
        let [argument] = arguments else { return Err(refused("one column")) };
        let name = column_of(argument).ok_or_else(|| refused("one column"))?;
        let column = column::named(self.table, name)?;
        if column.kind.is_key() {
            let function = match id {
                FunctionId::Ttl => "ttl",
                FunctionId::Expiry => "expiry",
                _ => "writetime",
            };
            return Err(PlanError::FunctionOfKey { function, column: column.name.clone() });
        }
        let (part, name) = self.each(argument, None)?;
        let is_whole = matches!(argument, Selector::Column(_));
        if !is_whole && matches!(column.ty.thawed(), CqlType::List(_)) {
            return Err(refused("one column, or elements of a map or a set"));
        }
        let is_slice = matches!(argument, Selector::Slice { .. });
        if is_slice && id == FunctionId::Expiry {
            return Err(refused("one column, element or field, but no slice"));
        }
        let is_multi_cell = self.table.conflict != Conflict::Siblings && is_collection(&column.ty);
        let cells = is_multi_cell.then(|| cells_of(&part));
        // The cells alone do not tell whether a part of one of them exists.
        let is_inside_cell = match (&cells, &part.of) {
            (None, _) => !is_whole,
            (Some(Cells::One(_)), ValueSource::Element(of, _) | ValueSource::Field(of, _)) => {
                !matches!(of.of, ValueSource::Regular(_))
            }
            (Some(cells), _) => matches!(cells, Cells::One(_)),
        };
        let mut time = time_of(id, column, cells);
        if is_inside_cell {
            time = called(
                Function::IfPresent { gives: time.kind.clone(), is_slice },
                vec![part, time],
            );
        }
        Ok(Named { item: Item::Each(time), name: format!("{function}({name})") })
    }
}

/// Returns the column that a chain of element, slice and field selections starts from.
fn column_of(selector: &Selector) -> Option<&sql::Name> {
    match selector {
        Selector::Column(name) => Some(name),
        Selector::Element { of, .. } | Selector::Field { of, .. } | Selector::Slice { of, .. } => {
            column_of(of)
        }
        _ => None,
    }
}

fn cells_of(part: &ResolvedSelector) -> Cells {
    let one = |of: &ResolvedSelector, inner| match cells_of(of) {
        Cells::Many(_) => Cells::One(inner),
        cell @ Cells::One(_) => cell,
    };
    match &part.of {
        ValueSource::Element(of, key) => one(of, Inner::Element(*key)),
        ValueSource::Field(of, place) => one(of, Inner::Field(*place)),
        ValueSource::Call(Function::Slice { has_from, .. }, arguments) => {
            let mut bounds = arguments.iter().filter_map(|argument| match argument.of {
                ValueSource::Term(at) => Some(at),
                _ => None,
            });
            let from = if *has_from { bounds.next() } else { None };
            let mut cells = cells_of(&arguments[0]);
            if let Cells::Many(slices) = &mut cells {
                slices.push(Ends { from, to: bounds.next() });
            }
            cells
        }
        _ => Cells::Many(Vec::new()),
    }
}

/// Returns the write time, TTL or expiry of some cells, or of a column that is stored as one value.
fn time_of(function: FunctionId, column: &Column, cells: Option<Cells>) -> ResolvedSelector {
    let (id, is_ttl) = (column.id.0, function == FunctionId::Ttl);
    let kind = if is_ttl { CqlType::Int } else { CqlType::Bigint };
    let list = CqlType::List(Box::new(kind.clone()));
    let (kind, of) = match (cells, function) {
        (Some(Cells::One(inner)), FunctionId::Expiry) => {
            (CqlType::Timestamp, ValueSource::Expiry(id, Some(inner)))
        }
        (_, FunctionId::Expiry) => (CqlType::Timestamp, ValueSource::Expiry(id, None)),
        (None, FunctionId::Ttl) => (kind, ValueSource::Ttl(id)),
        (None, _) => (kind, ValueSource::WriteTime(id)),
        (Some(Cells::One(inner)), FunctionId::Ttl) => (kind, ValueSource::ElementTtl(id, inner)),
        (Some(Cells::One(inner)), _) => (kind, ValueSource::ElementTime(id, inner)),
        (Some(Cells::Many(slices)), FunctionId::Ttl) => {
            (list, ValueSource::ElementTtls(id, slices))
        }
        (Some(Cells::Many(slices)), FunctionId::WriteTime) => {
            (list, ValueSource::ElementTimes(id, slices))
        }
        (Some(Cells::Many(slices)), _) if slices.is_empty() => (kind, ValueSource::WriteTime(id)),
        (Some(Cells::Many(slices)), _) => {
            let takes = vec![list.clone()];
            let newest = Function::Named { id: FunctionId::CollectionMax, takes, gives: kind };
            let of = ValueSource::ElementTimes(id, slices);
            return called(newest, vec![ResolvedSelector { kind: list, of }]);
        }
    };
    ResolvedSelector { kind, of }
}
