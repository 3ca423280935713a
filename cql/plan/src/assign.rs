//! The column operations of INSERT, UPDATE and DELETE, in a form common to all table kinds.
//!
//! ```text
//! c = a       c = c + a    c = c - a    c = a + c    c[k] = a    DELETE c    DELETE c[k]
//! any type    collections  collections  lists        maps, lists any type    collections
//!             and counters and counters
//! ```
//!
//! With IF, `+` also applies to numbers and text, and `-` to numbers (see `computed`).
//!
//! Binding a request's values turns an [`Operation`] into an [`Edit`]. In a siblings table, the
//! edits of a column become one [`ColumnChange`], which the stamping replica applies to the base
//! version. In other tables they become edits of single cells (see `cell_edits`).

use std::collections::BTreeMap;

use bytes::Bytes;
use repair::version::{ColumnChange, Expiry, ListEnd};
use schema::{Column, ColumnKind, Conflict, Table};
use smallvec::{SmallVec, smallvec};
use sql::{Assignment, Operator, Target};
use types::CqlType;
use types::collection::{elements, normalise};

use super::bind::{Bound, BoundValues, Expression, Markers};
use super::column;
use super::computed::ComputedColumn;
use super::error::{CounterError, PlanError};
use super::functions::Function;
use super::guard::Guardrail;

/// A column and the operations that a statement applies to it.
#[derive(Debug, Clone)]
pub(super) struct ColumnAssignment {
    column: Column,
    /// At least one operation. Multiple operations never overwrite each other.
    operations: Vec<Operation>,
}

/// An operation on a column, before values are bound.
#[derive(Debug, Clone)]
enum Operation {
    Set(Expression),
    Clear,
    Add(Expression),
    Remove(Expression),
    Extend(ListEnd, Expression),
    Put {
        at: Expression,
        value: Expression,
    },
    Take {
        at: Expression,
        /// Whether `at` is a list index, which may be unset.
        is_index: bool,
    },
    /// Sets a UDT field, identified by its index.
    PutField {
        place: u16,
        value: Expression,
    },
    TakeField {
        place: u16,
    },
    /// Adds to a counter. `sign` is 1 or -1.
    Increment {
        by: Expression,
        sign: i8,
    },
    /// Applies an operator to the column's current value and this operand.
    Compute(Function, Expression),
}

/// An operation on a column, with its values bound.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Edit {
    /// Sets the column to this value.
    Set(Bytes),
    /// Sets the column to null.
    Clear,
    /// Adds elements to a set or map.
    Add(Bytes),
    /// Removes elements. Holds a set of elements or map keys, or a list of values.
    Remove(Bytes),
    /// Appends or prepends elements to a list.
    Extend(ListEnd, Bytes),
    /// Sets or removes one element or field.
    Put {
        /// The key, the list index, or the two-byte field index.
        at: Bytes,
        /// The new value, or `None` to remove the element.
        value: Option<Bytes>,
    },
    /// Adds to a counter.
    Increment(i128),
}

type Edits = SmallVec<[Edit; 1]>;

/// The edits of one column in one execution.
#[derive(Debug, Clone)]
pub(super) struct ColumnEdits<'p> {
    pub(super) column: &'p Column,
    /// Never empty.
    pub(super) edits: Edits,
}

impl ColumnAssignment {
    /// The id of the column.
    pub(super) fn column_id(&self) -> u32 {
        self.column.id.0
    }

    /// Whether the column is static.
    pub(super) fn is_static(&self) -> bool {
        self.column.kind == ColumnKind::Static
    }

    /// Whether the column is a counter that the statement adds to.
    pub(super) fn increments(&self) -> bool {
        matches!(self.operations[0], Operation::Increment { .. })
    }

    /// Assigns `value` to `column`.
    pub(super) fn set(column: &Column, value: Expression) -> Self {
        Self { column: column.clone(), operations: vec![Operation::Set(value)] }
    }

    /// Binds the request's values. Returns `None` if the column stays unchanged.
    pub(super) fn bind(
        &self,
        values: &BoundValues<'_>,
    ) -> Result<Option<ColumnEdits<'_>>, PlanError> {
        let mut edits = Edits::with_capacity(self.operations.len());
        for operation in &self.operations {
            edits.extend(operation.bind(values)?);
        }
        if is_computed(&self.operations[0]) {
            // One assignment takes the result of all operators.
            edits.truncate(1);
        }
        Ok((!edits.is_empty()).then_some(ColumnEdits { column: &self.column, edits }))
    }

    /// Binds the arithmetic on the column's current value, if there is any.
    pub(super) fn bind_computed(
        &self,
        values: &BoundValues<'_>,
        value_bytes: Guardrail,
    ) -> Result<Option<ComputedColumn>, PlanError> {
        let mut steps = Vec::new();
        for operation in &self.operations {
            if let Operation::Compute(operator, operand) = operation
                && let Bound::Value(operand) = operand.bind(values)?
            {
                steps.push((operator.clone(), operand.into_owned()));
            }
        }
        let column = (!steps.is_empty()).then(|| self.column.clone());
        Ok(column.map(|column| ComputedColumn { column, steps, value_bytes }))
    }
}

/// Plans the SET clause of an UPDATE.
pub(super) fn assignments(
    table: &Table,
    update: &sql::Update,
    markers: &mut Markers,
) -> Result<Vec<ColumnAssignment>, PlanError> {
    let mut assigned = Vec::new();
    for assignment in &update.assignments {
        let column = column::named(table, assignment.target.column())?;
        if column.kind.is_key() {
            return Err(PlanError::SetKey { column: column.name.clone() });
        }
        markers.count(&column.name, &column.ty)?;
        let operation = match arithmetic_of(column, assignment) {
            Some((operator, _)) if update.condition.is_none() => {
                let (column, kind) = (column.name.clone(), column.ty.clone());
                return Err(PlanError::ArithmeticWithoutIf { operator, column, kind });
            }
            Some((operator, operand)) => {
                let kind = || column.ty.clone();
                let function = Function::Arithmetic(operator, [kind(), kind()], kind());
                Operation::Compute(function, markers.expression(operand, &column.name, &column.ty)?)
            }
            None => operation_of(column, assignment, markers)?,
        };
        add(&mut assigned, table, column, operation)?;
    }
    Ok(assigned)
}

/// Plans the columns, elements and fields that a DELETE removes.
pub(super) fn removals(
    table: &Table,
    targets: &[Target],
    markers: &mut Markers,
) -> Result<Vec<ColumnAssignment>, PlanError> {
    let mut assigned = Vec::new();
    for target in targets {
        let column = column::named(table, target.column())?;
        if column.kind.is_key() {
            return Err(PlanError::DeleteKey { column: column.name.clone() });
        }
        markers.count(&column.name, &column.ty)?;
        let operation = match target {
            Target::Column(_) => Operation::Clear,
            Target::Element { key, .. } => {
                let of = match &column.ty {
                    CqlType::Map(of, _) | CqlType::Set(of) => of,
                    CqlType::List(_) => &CqlType::Int,
                    _ => return Err(no_such(column, format!("DELETE {}[…]", column.name))),
                };
                let is_index = matches!(column.ty, CqlType::List(_));
                Operation::Take { at: markers.expression(key, &key_name(column), of)?, is_index }
            }
            Target::Field { field, .. } => {
                let operation = || format!("DELETE {}.{}", column.name, field.text);
                Operation::TakeField { place: field_of(column, field, operation)?.0 }
            }
        };
        // Deleting the same column twice is redundant, not an error.
        let is_named = assigned
            .iter()
            .any(|other: &ColumnAssignment| is_cleared(other, column) && is_clear(&operation));
        if !is_named {
            add(&mut assigned, table, column, operation)?;
        }
    }
    Ok(assigned)
}

fn is_cleared(assigned: &ColumnAssignment, column: &Column) -> bool {
    assigned.column.id == column.id && assigned.operations.iter().all(is_clear)
}

fn is_clear(operation: &Operation) -> bool {
    matches!(operation, Operation::Clear)
}

fn is_computed(operation: &Operation) -> bool {
    matches!(operation, Operation::Compute(..))
}

/// Adds an operation on a column, unless it conflicts with earlier operations on that column.
fn add(
    assigned: &mut Vec<ColumnAssignment>,
    table: &Table,
    column: &Column,
    operation: Operation,
) -> Result<(), PlanError> {
    let Some(same) = assigned.iter_mut().find(|other| other.column.id == column.id) else {
        assigned.push(ColumnAssignment { column: column.clone(), operations: vec![operation] });
        return Ok(());
    };
    same.operations.push(operation);
    let overwrites = |of: &Operation| matches!(of, Operation::Set(_) | Operation::Clear);
    let is_part = |of: &Operation| {
        !overwrites(of)
            && !matches!(of, Operation::Add(_) | Operation::Remove(_) | Operation::Extend(..))
    };
    // The operations in between were checked against the first one when they were added.
    let mut ends = same.operations.first().into_iter().chain(same.operations.last());
    let are_joined = match table.conflict {
        _ if ends.clone().all(is_computed) => true,
        Conflict::Lww | Conflict::Merge | Conflict::MergeWithCounters => !ends.any(overwrites),
        // The base version is changed once, so the operations must combine into one change.
        Conflict::Siblings if matches!(column.ty, CqlType::Map(..)) => !ends.any(overwrites),
        Conflict::Siblings => {
            matches!(column.ty, CqlType::List(_) | CqlType::User(_)) && ends.all(is_part)
        }
    };
    if are_joined { Ok(()) } else { Err(PlanError::ColumnTwice { column: column.name.clone() }) }
}

/// Returns the operator and the operand if an assignment computes with a number or a text.
fn arithmetic_of<'a>(
    column: &Column,
    assignment: &'a Assignment,
) -> Option<(Operator, &'a sql::Term)> {
    let (operator, operand) = match (&assignment.target, &assignment.change) {
        (Target::Column(_), sql::Change::Add(operand)) => (Operator::Add, operand),
        (Target::Column(_), sql::Change::Subtract(operand)) => (Operator::Subtract, operand),
        _ => return None,
    };
    let is_text = matches!(column.ty, CqlType::Text | CqlType::Ascii);
    (column.ty.is_number() || (is_text && operator == Operator::Add)).then_some((operator, operand))
}

fn operation_of(
    column: &Column,
    assignment: &Assignment,
    markers: &mut Markers,
) -> Result<Operation, PlanError> {
    let name = column.name.as_str();
    let mut term = |term, kind: &CqlType| markers.expression(term, name, kind);
    match (&assignment.target, &assignment.change) {
        (Target::Field { field, .. }, sql::Change::Set(value)) => {
            let operation = || format!("{name}.{} = …", field.text);
            let (place, kind) = field_of(column, field, operation)?;
            let value = markers.expression(value, &format!("{name}.{}", field.text), &kind)?;
            Ok(Operation::PutField { place, value })
        }
        (Target::Field { .. }, _) => Err(no_such(column, format!("{name}.… = {name}.… + …"))),
        (Target::Element { key, .. }, sql::Change::Set(value)) => {
            let (of_keys, of_values) = match &column.ty {
                CqlType::Map(key, value) => (CqlType::clone(key), value),
                CqlType::List(of) => (CqlType::Int, of),
                _ => return Err(no_such(column, format!("{name}[…] = …"))),
            };
            let at = markers.expression(key, &key_name(column), &of_keys)?;
            let value = markers.expression(value, &format!("value({name})"), of_values)?;
            Ok(Operation::Put { at, value })
        }
        (Target::Element { .. }, _) => Err(no_such(column, format!("{name}[…] = {name}[…] + …"))),
        (Target::Column(_), change) if column.ty.is_counter() => match change {
            sql::Change::Add(by) => Ok(Operation::Increment { by: term(by, &column.ty)?, sign: 1 }),
            sql::Change::Subtract(by) => {
                Ok(Operation::Increment { by: term(by, &column.ty)?, sign: -1 })
            }
            sql::Change::Set(_) | sql::Change::Prepend(_) => {
                Err(CounterError::Set { column: name.to_owned() }.into())
            }
        },
        (Target::Column(_), sql::Change::Set(value)) => {
            Ok(Operation::Set(term(value, &column.ty)?))
        }
        (Target::Column(_), sql::Change::Add(value)) => match &column.ty {
            CqlType::Set(_) | CqlType::Map(..) => Ok(Operation::Add(term(value, &column.ty)?)),
            CqlType::List(_) => Ok(Operation::Extend(ListEnd::Back, term(value, &column.ty)?)),
            _ => Err(no_such(column, format!("{name} = {name} + …"))),
        },
        (Target::Column(_), sql::Change::Subtract(value)) => match &column.ty {
            CqlType::Set(_) | CqlType::List(_) => Ok(Operation::Remove(term(value, &column.ty)?)),
            CqlType::Map(key, _) => Ok(Operation::Remove(term(value, &CqlType::Set(key.clone()))?)),
            _ => Err(no_such(column, format!("{name} = {name} - …"))),
        },
        (Target::Column(_), sql::Change::Prepend(value)) => match &column.ty {
            CqlType::List(_) => Ok(Operation::Extend(ListEnd::Front, term(value, &column.ty)?)),
            _ => Err(no_such(column, format!("{name} = … + {name}"))),
        },
    }
}

/// Returns the index and type of a field of a UDT column.
fn field_of(
    column: &Column,
    field: &sql::Name,
    operation: impl FnOnce() -> String,
) -> Result<(u16, CqlType), PlanError> {
    let CqlType::User(user) = &column.ty else { return Err(no_such(column, operation())) };
    let place = user.place_of(&field.text).ok_or_else(|| PlanError::NoField {
        name: column.name.clone(),
        kind: column.ty.clone(),
        field: field.text.clone(),
    })?;
    let kind = user.kinds[place].clone();
    Ok((u16::try_from(place).expect("a type has at most 1 024 fields"), kind))
}

fn key_name(column: &Column) -> String {
    match column.ty {
        CqlType::List(_) => format!("idx({})", column.name),
        _ => format!("key({})", column.name),
    }
}

fn no_such(column: &Column, operation: String) -> PlanError {
    PlanError::Operation { operation, column: column.name.clone(), kind: column.ty.clone() }
}

impl Operation {
    /// Binds the request's values. Returns `None` if the column stays unchanged.
    fn bind(&self, values: &BoundValues<'_>) -> Result<Option<Edit>, PlanError> {
        let bound = |expression: &Expression| expression.bind(values).map(owned);
        let at =
            |at: &Expression| at.bind_proper_value(values).map(|at| Bytes::from(at.into_owned()));
        Ok(match self {
            Self::Clear => Some(Edit::Clear),
            Self::Set(value) => match value.bind(values)? {
                Bound::Unset => None,
                Bound::Null => Some(Edit::Clear),
                Bound::Value(value) => Some(Edit::Set(value.into_owned().into())),
            },
            Self::Add(value) => bound(value)?.map(Edit::Add),
            Self::Remove(value) => bound(value)?.map(Edit::Remove),
            Self::Extend(end, value) => bound(value)?.map(|value| Edit::Extend(*end, value)),
            Self::Put { at: key, value } => match value.bind(values)? {
                Bound::Unset => None,
                Bound::Null => Some(Edit::Put { at: at(key)?, value: None }),
                Bound::Value(value) => {
                    Some(Edit::Put { at: at(key)?, value: Some(value.into_owned().into()) })
                }
            },
            Self::PutField { place, value } => {
                let at = Bytes::copy_from_slice(&place.to_be_bytes());
                match value.bind(values)? {
                    Bound::Unset => None,
                    Bound::Null => Some(Edit::Put { at, value: None }),
                    Bound::Value(value) => {
                        Some(Edit::Put { at, value: Some(value.into_owned().into()) })
                    }
                }
            }
            Self::TakeField { place } => {
                let at = Bytes::copy_from_slice(&place.to_be_bytes());
                Some(Edit::Put { at, value: None })
            }
            Self::Increment { by, sign } => match by.bind(values)? {
                Bound::Unset => None,
                by => {
                    let by = owned(by).and_then(|by| by[..].try_into().ok());
                    let by = i64::from_be_bytes(by.ok_or(CounterError::Null)?);
                    Some(Edit::Increment(i128::from(by) * i128::from(*sign)))
                }
            },
            Self::Compute(_, operand) => match operand.bind(values)? {
                Bound::Unset => None,
                Bound::Null => return Err(PlanError::Null { name: operand.name().to_owned() }),
                Bound::Value(operand) => Some(Edit::Set(operand.into_owned().into())),
            },
            Self::Take { at, is_index: true } if at.bind(values)? == Bound::Unset => None,
            Self::Take { at: key, .. } => Some(Edit::Put { at: at(key)?, value: None }),
        })
    }
}

/// Returns the bound value, if any. Adding null to a collection is a no-op.
fn owned(bound: Bound<'_>) -> Option<Bytes> {
    match bound {
        Bound::Value(value) => Some(value.into_owned().into()),
        Bound::Null | Bound::Unset => None,
    }
}

impl ColumnEdits<'_> {
    /// Converts the edits into the change that the stamping replica applies to the base version
    /// (siblings tables).
    pub(super) fn change(self, expiry: Expiry) -> Result<ColumnChange, PlanError> {
        let Self { column, mut edits } = self;
        if edits.iter().any(|edit| matches!(edit, Edit::Put { .. })) || edits.len() > 1 {
            return parts(column, edits, expiry);
        }
        let of = |kind: &CqlType| match kind {
            CqlType::Set(of) | CqlType::List(of) => CqlType::clone(of),
            other => other.clone(),
        };
        Ok(match (edits.remove(0), &column.ty) {
            (Edit::Set(value), _) => ColumnChange::Set { value, expiry },
            (edit @ (Edit::Add(_) | Edit::Remove(_)), CqlType::Map(..)) => {
                return parts(column, smallvec![edit], expiry);
            }
            (Edit::Add(elements), kind) => ColumnChange::SetAdd { elements, of: of(kind), expiry },
            (Edit::Remove(elements), kind @ CqlType::List(_)) => {
                ColumnChange::ListRemove { elements, of: of(kind) }
            }
            (Edit::Remove(elements), kind) => ColumnChange::SetRemove { elements, of: of(kind) },
            (Edit::Extend(end, elements), kind) => {
                ColumnChange::ListAdd { elements, end, of: of(kind), expiry }
            }
            (Edit::Clear | Edit::Put { .. }, _) => ColumnChange::Clear,
            (Edit::Increment(_), _) => unreachable!("only merge tables have counters"),
        })
    }
}

/// Combines edits of individual elements or fields into one change. Later edits win.
fn parts(column: &Column, edits: Edits, expiry: Expiry) -> Result<ColumnChange, PlanError> {
    let refused = |source| PlanError::Value { name: column.name.clone(), source };
    let mut elements = BTreeMap::new();
    for edit in edits {
        put_parts(&column.ty, edit, &mut elements).map_err(refused)?;
    }
    match &column.ty {
        CqlType::List(of) => {
            let place = |(at, value): (Bytes, Option<Bytes>)| Some((place_of(&at)?, value));
            let places = elements.into_iter().filter_map(place).collect();
            Ok(ColumnChange::ListPut { places, of: CqlType::clone(of), expiry })
        }
        kind @ CqlType::User(_) => {
            let field = |(at, value): (Bytes, Option<Bytes>)| {
                Some((u16::from_be_bytes(at[..].try_into().ok()?), value))
            };
            let fields = elements.into_iter().filter_map(field).collect();
            Ok(ColumnChange::FieldsPut { fields, of: kind.clone(), expiry })
        }
        CqlType::Map(key, of) => {
            let (put, removed): (Vec<_>, Vec<_>) =
                elements.into_iter().partition(|(_, value)| value.is_some());
            let entries = put.iter().flat_map(|(key, value)| [Some(key), value.as_ref()]);
            let entries = serialized(&column.ty, put.len(), entries.flatten()).map_err(refused)?;
            let keys = CqlType::Set(key.clone());
            let gone = removed.iter().map(|(key, _)| key);
            let removed = serialized(&keys, removed.len(), gone).map_err(refused)?;
            let of = (CqlType::clone(key), CqlType::clone(of));
            Ok(ColumnChange::MapPut { removed, entries, of, expiry })
        }
        kind => {
            let of = match kind {
                CqlType::Set(of) => CqlType::clone(of),
                other => other.clone(),
            };
            let elements = serialized(kind, elements.len(), elements.keys()).map_err(refused)?;
            Ok(ColumnChange::SetRemove { elements, of })
        }
    }
}

/// Splits an edit into elements. A removed element maps to `None`.
fn put_parts(
    kind: &CqlType,
    edit: Edit,
    out: &mut BTreeMap<Bytes, Option<Bytes>>,
) -> Result<(), types::ValueError> {
    match edit {
        Edit::Put { at, value } => drop(out.insert(at, value)),
        Edit::Remove(keys) => {
            let keys_kind = match kind {
                CqlType::Map(key, _) => &CqlType::Set(key.clone()),
                other => other,
            };
            for key in elements(keys_kind, &keys)? {
                out.insert(keys.slice_ref(key?), None);
            }
        }
        Edit::Add(entries) => {
            let mut each = elements(kind, &entries)?;
            while let (Some(key), Some(value)) = (each.next(), each.next()) {
                out.insert(entries.slice_ref(key?), Some(entries.slice_ref(value?)));
            }
        }
        Edit::Set(_) | Edit::Clear | Edit::Extend(..) | Edit::Increment(_) => {}
    }
    Ok(())
}

/// Serializes the elements as a collection in canonical form.
fn serialized<'a>(
    kind: &CqlType,
    count: usize,
    elements: impl Iterator<Item = &'a Bytes>,
) -> Result<Bytes, types::ValueError> {
    let len = |len: usize| {
        let len =
            i32::try_from(len).map_err(|_| types::ValueError::TooLarge { kind: kind.clone() });
        len.map(i32::to_be_bytes)
    };
    let mut out = len(count)?.to_vec();
    for element in elements {
        out.extend_from_slice(&len(element.len())?);
        out.extend_from_slice(element);
    }
    Ok(normalise(kind, &out)?.into_owned().into())
}

/// Decodes a zero-based list index.
pub(super) fn place_of(at: &[u8]) -> Option<i32> {
    at.try_into().ok().map(i32::from_be_bytes)
}
