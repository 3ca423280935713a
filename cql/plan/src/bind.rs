//! Type-checks the terms of a statement and binds the values of a request to them.
//!
//! Preparing a statement turns each term into an [`Expression`]: constants are encoded, and each
//! bind marker gets a name and a type. Binding a request's values turns an expression into a
//! [`Bound`] value in the canonical form of its type.

mod json;
mod operation;

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use schema::Table;
use sql::{Literal, Marker, Missing, Name, Term, TermKind};
use types::collection::{elements, normalise};
use types::{BigInt, CqlType, UserType, vector};

use super::budget::{Budget, ITEM_BYTES, type_bytes};
use super::error::PlanError;
use super::functions::{Calls, Function, is_assignable, is_compatible};

use self::json::{JsonRow, ReadRow};

pub(super) use self::operation::{constant_kind, operands, widest_number};

/// Collects the names and types of a statement's bind markers while it is prepared.
#[derive(Debug)]
pub(super) struct Markers {
    /// Indexed by the marker's position in the statement.
    specs: Vec<Option<(String, CqlType)>>,
    /// The number of function calls seen so far.
    calls: u16,
    /// The size of the plan so far.
    budget: Budget,
    /// The table whose partition key `token()` takes.
    table: Option<Arc<Table>>,
}

/// A typed term, with the name that error messages use for it.
#[derive(Debug, Clone)]
pub(super) struct Expression {
    name: String,
    kind: CqlType,
    slot: Slot,
}

/// Where a value comes from.
#[derive(Debug, Clone)]
enum Slot {
    /// An encoded constant, or `None` for null.
    Constant(Option<Vec<u8>>),
    /// The request's value at this index.
    Marker(u16),
    /// A list or set literal, whose elements may contain bind markers.
    Elements(Vec<Expression>),
    /// A map literal, as key-value pairs.
    Entries(Vec<(Expression, Expression)>),
    /// A tuple or UDT literal.
    Fields(Vec<Expression>),
    /// A vector literal.
    Vector(Vec<Expression>),
    /// A function call. `number` identifies the call within the statement, so that it is evaluated
    /// only once per request.
    Call { number: u16, function: Function, arguments: Vec<Expression> },
    /// The entry with the expression's name in the document of an INSERT JSON.
    Json(Arc<JsonRow>),
    /// A value of another type whose bytes are [compatible](is_compatible).
    Converted(Box<Expression>),
}

/// The values of a request, by marker.
#[derive(Debug, Default)]
pub(super) struct BoundValues<'a> {
    values: Vec<wire::Value<'a>>,
    /// The inputs of time and UUID functions.
    calls: Option<Calls>,
    /// Cached results of function calls, by call number.
    called: RefCell<BTreeMap<u16, Option<Vec<u8>>>>,
    /// Cached parsed documents of INSERT JSON.
    rows: RefCell<BTreeMap<u16, Rc<ReadRow>>>,
}

/// The value of a term in one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Bound<'a> {
    /// Null. An empty non-frozen collection also counts as null.
    Null,
    /// Unset: the target stays unchanged.
    Unset,
    /// A value in the canonical form of its type.
    Value(Cow<'a, [u8]>),
}

impl Markers {
    /// Creates a collector for the markers of `statement`.
    pub(super) fn of(statement: &sql::Statement) -> Self {
        Self { specs: vec![None; statement.markers().len()], ..Self::none() }
    }

    /// Creates a collector for a clause that allows no markers.
    pub(super) fn none() -> Self {
        Self { specs: Vec::new(), calls: 0, budget: Budget::of_plan(), table: None }
    }

    /// Sets the table of the terms that follow.
    pub(super) fn set_table(&mut self, table: &Arc<Table>) {
        self.table = Some(Arc::clone(table));
    }

    /// Plans a clause that allows no markers. It counts towards the size of this statement's plan.
    pub(super) fn forbidden<T>(&self, plan: impl FnOnce(&mut Self) -> T) -> T {
        let mut none = Self { budget: self.budget.clone(), ..Self::none() };
        let planned = plan(&mut none);
        self.budget.advance_past(&none.budget);
        planned
    }

    /// Counts a term, selector or column towards the size of the plan, which holds a copy of its
    /// name and type.
    pub(super) fn count(&self, name: &str, kind: &CqlType) -> Result<(), PlanError> {
        // A type is often held twice: by the term, and by the call or assignment that uses it.
        Ok(self.budget.spend(size_of::<Expression>() + name.len() + 2 * type_bytes(kind))?)
    }

    /// The estimated size of the plan, in bytes.
    pub(super) fn plan_bytes(&self) -> usize {
        self.budget.spent()
    }

    /// Type-checks `term` as a value of type `kind`. Error messages call it `name`.
    pub(super) fn expression(
        &mut self,
        term: &Term,
        name: &str,
        kind: &CqlType,
    ) -> Result<Expression, PlanError> {
        self.count(name, kind)?;
        let slot = match (&term.kind, kind.thawed()) {
            (TermKind::Marker(marker), _) => return Ok(self.marker(marker, name, kind)),
            (TermKind::Hinted { kind: hint, term }, wanted)
                if hint.of_values().is_some_and(|hint| is_compatible(hint, wanted)) =>
            {
                let Some(hint) = hint.of_values().filter(|hint| hint.thawed() != wanted) else {
                    return self.expression(term, name, kind);
                };
                Slot::Converted(Box::new(self.expression(term, name, hint)?))
            }
            (TermKind::Call { function, arguments }, wanted) => {
                let (gives, slot) = self.call(function, arguments, Some(wanted))?;
                if !is_compatible(&gives, wanted) {
                    let given = if arguments.is_empty() { "" } else { "…" };
                    let call = format!("{function}({given})");
                    return Err(PlanError::Returns { call, gives, wanted: wanted.clone() });
                }
                converted(slot, name, gives, wanted)
            }
            (TermKind::Arithmetic { .. } | TermKind::Negated(_), wanted) => {
                let (gives, slot) = self.operation(term, name, Some(wanted))?;
                if !is_compatible(&gives, wanted) {
                    let (term, wanted) = (term.to_string(), wanted.clone());
                    return Err(PlanError::OtherType { term, gives, wanted });
                }
                converted(slot, name, gives, wanted)
            }
            (TermKind::Tuple(terms), wanted)
                if terms.len() == 1 && !matches!(wanted, CqlType::Tuple(_)) =>
            {
                return self.expression(&terms[0], name, kind);
            }
            (TermKind::Cast { term, kind: to }, wanted) => {
                let (gives, slot) = self.cast(term, to, name)?;
                if !is_compatible(&gives, wanted) {
                    let (call, wanted) = ("CAST(…)".to_owned(), wanted.clone());
                    return Err(PlanError::Returns { call, gives, wanted });
                }
                converted(slot, name, gives, wanted)
            }
            (TermKind::Literal(Literal::Text(text)), CqlType::Timestamp)
                if text.eq_ignore_ascii_case("now") =>
            {
                self.call(&"currenttimestamp".into(), &[], None)?.1
            }
            (TermKind::Set(terms), CqlType::Set(of))
            | (TermKind::List(terms), CqlType::List(of)) => self.elements(terms, name, of)?,
            (TermKind::Map(pairs), CqlType::Map(key, of)) => {
                self.entries(pairs, name, (key, of))?
            }
            (TermKind::Fields(given), CqlType::User(user)) => {
                self.named_fields(given, name, user)?
            }
            (TermKind::List(terms), CqlType::Vector(of, len))
                if terms.len() == usize::from(*len) =>
            {
                let name = format!("value({name})");
                let each = terms.iter().map(|term| self.expression(term, &name, of));
                Slot::Vector(each.collect::<Result<_, _>>()?)
            }
            (TermKind::Tuple(terms), CqlType::Tuple(of)) if terms.len() <= of.len() => {
                self.fields(terms, name, of)?
            }
            _ => Slot::Constant(constant(term, name, kind)?),
        };
        Ok(Expression { name: name.to_owned(), kind: kind.clone(), slot })
    }

    /// Records a bind marker of type `kind` and returns its expression.
    pub(super) fn marker(&mut self, marker: &Marker, name: &str, kind: &CqlType) -> Expression {
        let shown = marker.name.as_ref().map_or(name, |given| &given.text);
        if let Some(spec) = self.specs.get_mut(usize::from(marker.index)) {
            *spec = Some((shown.to_owned(), kind.clone()));
        }
        let slot = Slot::Marker(marker.index);
        Expression { name: shown.to_owned(), kind: kind.clone(), slot }
    }

    /// Returns the name and type of every marker.
    ///
    /// # Errors
    /// Fails if a marker was never visited and so has no type.
    pub(super) fn specs(self) -> Result<Vec<(String, CqlType)>, PlanError> {
        let met = self.specs.into_iter().collect::<Option<_>>();
        met.ok_or_else(|| PlanError::unsupported("a bind marker in this place"))
    }

    /// Returns an expression that reads one column from an INSERT JSON document. See [`JsonRow`].
    pub(super) fn json_column(row: &Arc<JsonRow>, name: &str, kind: &CqlType) -> Expression {
        let slot = Slot::Json(Arc::clone(row));
        Expression { name: name.to_owned(), kind: kind.clone(), slot }
    }

    /// Plans the document of an INSERT JSON for a table with these columns.
    pub(super) fn json_row(
        &mut self,
        text: &Term,
        columns: BTreeSet<String>,
        missing: Missing,
    ) -> Result<Arc<JsonRow>, PlanError> {
        let number = self.number()?;
        let text = self.expression(text, "[json]", &CqlType::Text)?;
        Ok(Arc::new(JsonRow { number, text, columns, missing }))
    }

    /// Allocates a call number that is unique within the statement.
    fn number(&mut self) -> Result<u16, PlanError> {
        let number = self.calls;
        self.calls = number
            .checked_add(1)
            .ok_or_else(|| PlanError::unsupported("a statement with this many function calls"))?;
        Ok(number)
    }

    fn numbered(
        &mut self,
        function: Function,
        arguments: Vec<Expression>,
    ) -> Result<Slot, PlanError> {
        let number = self.number()?;
        Ok(Slot::Call { number, function, arguments })
    }

    fn elements(&mut self, terms: &[Term], name: &str, of: &CqlType) -> Result<Slot, PlanError> {
        let name = format!("value({name})");
        let each = terms.iter().map(|term| self.expression(term, &name, of));
        Ok(Slot::Elements(each.collect::<Result<_, _>>()?))
    }

    fn entries(
        &mut self,
        pairs: &[(Term, Term)],
        name: &str,
        (key, of): (&CqlType, &CqlType),
    ) -> Result<Slot, PlanError> {
        let (key_name, value_name) = (format!("key({name})"), format!("value({name})"));
        let each = pairs.iter().map(|(first, second)| {
            let first = self.expression(first, &key_name, key)?;
            Ok((first, self.expression(second, &value_name, of)?))
        });
        Ok(Slot::Entries(each.collect::<Result<_, PlanError>>()?))
    }

    /// Plans the fields of a UDT literal in declaration order. Omitted fields are null.
    fn named_fields(
        &mut self,
        given: &[(Name, Term)],
        name: &str,
        user: &UserType,
    ) -> Result<Slot, PlanError> {
        user.kinds.iter().try_for_each(|kind| self.count(name, kind))?;
        let mut fields: Vec<_> = user.kinds.iter().map(|it| Expression::null(name, it)).collect();
        for (field, term) in given {
            let Some(place) = user.place_of(&field.text) else {
                let (kind, field) = (CqlType::User(Box::new(user.clone())), field.text.clone());
                let source = sql::ConstantError::NoField { kind, field };
                return Err(PlanError::Constant { name: name.to_owned(), source });
            };
            let called = format!("{name}.{}", field.text);
            fields[place] = self.expression(term, &called, &user.kinds[place])?;
        }
        Ok(Slot::Fields(fields))
    }

    fn fields(&mut self, terms: &[Term], name: &str, of: &[CqlType]) -> Result<Slot, PlanError> {
        let each = terms
            .iter()
            .zip(of)
            .enumerate()
            .map(|(place, (term, of))| self.expression(term, &format!("{name}[{place}]"), of));
        Ok(Slot::Fields(each.collect::<Result<_, _>>()?))
    }
}

/// Returns the slot for a value of the type `gives` in a place of the compatible type `wanted`.
fn converted(slot: Slot, name: &str, gives: CqlType, wanted: &CqlType) -> Slot {
    if is_assignable(&gives, wanted) {
        return slot;
    }
    Slot::Converted(Box::new(Expression { name: name.to_owned(), kind: gives, slot }))
}

fn constant(term: &Term, name: &str, kind: &CqlType) -> Result<Option<Vec<u8>>, PlanError> {
    let refused = |source| PlanError::constant(term, name, kind, source);
    let value = match &term.kind {
        TermKind::Literal(Literal::Null) => return Ok(None),
        _ => term.constant(kind).map_err(refused)?,
    };
    let encoded = value.map(|value| value.encode(kind)).transpose();
    encoded.map_err(|source| PlanError::Value { name: name.to_owned(), source })
}

impl<'a> BoundValues<'a> {
    /// Matches the values of a request to the markers in `names`.
    ///
    /// # Errors
    /// Fails if the number of values differs from the number of markers, or a named value is
    /// missing.
    pub(super) fn new(
        values: &'a wire::Values,
        names: &[(String, CqlType)],
    ) -> Result<Self, PlanError> {
        if values.is_named() {
            let mut by_name = BTreeMap::new();
            for bound in values.iter() {
                by_name.entry(bound.name).or_insert(bound.value);
            }
            let of_name = |(name, _): &(String, CqlType)| {
                let found = by_name.get(&Some(name.as_str()));
                found.copied().ok_or_else(|| PlanError::NoValue { name: name.clone() })
            };
            return names.iter().map(of_name).collect::<Result<_, _>>().map(Self::of);
        }
        if values.len() != names.len() {
            return Err(PlanError::ValueCount { markers: names.len(), values: values.len() });
        }
        Ok(Self::of(values.iter().map(|bound| bound.value).collect()))
    }

    fn of(values: Vec<wire::Value<'a>>) -> Self {
        Self { values, calls: None, called: RefCell::default(), rows: RefCell::default() }
    }

    /// Enables function calls. Without `calls`, binding a function call fails.
    pub(super) fn calling(self, calls: Calls) -> Self {
        Self { calls: Some(calls), ..self }
    }

    /// The inputs of time and UUID functions.
    pub(super) fn calls(&self) -> Option<&Calls> {
        self.calls.as_ref()
    }

    /// Counts a value or key of this length against the request's budget.
    pub(super) fn spend(&self, bytes: usize) -> Result<(), PlanError> {
        let Some(calls) = &self.calls else { return Ok(()) };
        Ok(calls.budget().spend(bytes.saturating_add(ITEM_BYTES))?)
    }

    /// The size of all values and keys that were bound so far.
    pub(super) fn spent(&self) -> usize {
        self.calls.as_ref().map_or(0, |calls| calls.budget().spent())
    }

    /// Passes all values to `take` in an unambiguous encoding, for hashing.
    pub(super) fn feed(&self, take: &mut impl FnMut(&[u8])) {
        for value in &self.values {
            match value {
                wire::Value::Bytes(bytes) => {
                    take(&(bytes.len() as u64).to_be_bytes());
                    take(bytes);
                }
                // No real value has this length.
                wire::Value::Null => take(&u64::MAX.to_be_bytes()),
                wire::Value::Unset => take(&(u64::MAX - 1).to_be_bytes()),
            }
        }
    }

    fn get(&self, marker: u16) -> wire::Value<'a> {
        self.values.get(usize::from(marker)).copied().unwrap_or(wire::Value::Null)
    }
}

impl Expression {
    /// Returns the constant null.
    pub(super) fn null(name: &str, kind: &CqlType) -> Self {
        Self { name: name.to_owned(), kind: kind.clone(), slot: Slot::Constant(None) }
    }

    /// Returns the marker's index if the expression is a single bind marker.
    pub(super) fn marker(&self) -> Option<u16> {
        match self.slot {
            Slot::Marker(index) => Some(index),
            _ => None,
        }
    }

    /// Whether the expression is a bind marker that the request leaves unset.
    pub(super) fn is_unset(&self, values: &BoundValues<'_>) -> bool {
        self.marker().is_some_and(|index| matches!(values.get(index), wire::Value::Unset))
    }

    /// The type of the expression.
    pub(super) fn kind(&self) -> &CqlType {
        &self.kind
    }

    /// The name that error messages use.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Evaluates the expression with the request's values.
    pub(super) fn bind<'a>(&'a self, values: &BoundValues<'a>) -> Result<Bound<'a>, PlanError> {
        let bound = self.bind_whole(values)?;
        let is_empty = matches!(&bound, Bound::Value(value) if value[..] == [0_u8; 4]);
        Ok(if is_empty && self.kind.is_unfrozen_collection() { Bound::Null } else { bound })
    }

    /// Like [`Self::bind`], but does not turn an empty collection into null.
    fn bind_whole<'a>(&'a self, values: &BoundValues<'a>) -> Result<Bound<'a>, PlanError> {
        let bytes = match &self.slot {
            Slot::Constant(None) => return Ok(Bound::Null),
            Slot::Constant(Some(constant)) => Cow::Borrowed(constant.as_slice()),
            Slot::Marker(index) => match values.get(*index) {
                wire::Value::Null => return Ok(Bound::Null),
                wire::Value::Unset => return Ok(Bound::Unset),
                wire::Value::Bytes(bytes) => self.normal(bytes)?,
            },
            Slot::Elements(each) => Cow::Owned(self.joined(each.len(), each, values)?),
            Slot::Entries(pairs) => {
                let each = pairs.iter().flat_map(|(key, value)| [key, value]);
                Cow::Owned(self.joined(pairs.len(), each, values)?)
            }
            Slot::Fields(each) => Cow::Owned(self.tuple(each, values)?),
            Slot::Json(json) => match json.column(&self.name, &self.kind, values)? {
                Bound::Value(value) => value,
                absent => return Ok(absent),
            },
            Slot::Converted(other) => match other.bind_whole(values)? {
                // Equal numbers must be the same partition key, so leading sign bytes are removed.
                Bound::Value(value) if self.kind == CqlType::Varint && !value.is_empty() => {
                    Cow::Owned(BigInt::from_signed_bytes_be(&value).to_signed_bytes_be())
                }
                Bound::Value(value) => Cow::Owned(self.normal(&value)?.into_owned()),
                absent => return Ok(absent),
            },
            Slot::Vector(each) => Cow::Owned(self.vector(each, values)?),
            Slot::Call { number, function, arguments } => {
                match self.called(*number, function, arguments, values)? {
                    Some(value) => Cow::Owned(value),
                    None => return Ok(Bound::Null),
                }
            }
        };
        values.spend(bytes.len())?;
        Ok(Bound::Value(bytes))
    }

    /// Like [`Self::bind`], but rejects null and unset.
    pub(super) fn bind_value<'a>(
        &'a self,
        values: &BoundValues<'a>,
    ) -> Result<Cow<'a, [u8]>, PlanError> {
        self.there(self.bind(values)?)
    }

    /// Like [`Self::bind`], but treats the empty value as null. Used for statement parameters such
    /// as LIMIT, and for collection keys.
    fn bind_proper<'a>(&'a self, values: &BoundValues<'a>) -> Result<Bound<'a>, PlanError> {
        Ok(match self.bind(values)? {
            Bound::Value(value) if self.kind.is_empty_value(&value) => Bound::Null,
            bound => bound,
        })
    }

    /// Like [`Self::bind_proper`], but rejects null and unset.
    pub(super) fn bind_proper_value<'a>(
        &'a self,
        values: &BoundValues<'a>,
    ) -> Result<Cow<'a, [u8]>, PlanError> {
        self.there(self.bind_proper(values)?)
    }

    fn there<'a>(&self, bound: Bound<'a>) -> Result<Cow<'a, [u8]>, PlanError> {
        match bound {
            Bound::Value(value) => Ok(value),
            Bound::Null => Err(PlanError::Null { name: self.name.clone() }),
            Bound::Unset => Err(PlanError::Unset { name: self.name.clone() }),
        }
    }

    /// Binds an `int`. Returns `None` if it is unset.
    pub(super) fn bind_int(&self, values: &BoundValues<'_>) -> Result<Option<i32>, PlanError> {
        let value = match self.bind_proper(values)? {
            Bound::Value(value) => value,
            Bound::Unset => return Ok(None),
            Bound::Null => return Err(PlanError::Null { name: self.name.clone() }),
        };
        Ok(value.as_ref().try_into().ok().map(i32::from_be_bytes))
    }

    /// Binds an `int`. Returns `None` if it is null or unset.
    pub(super) fn bind_int_or_null(
        &self,
        values: &BoundValues<'_>,
    ) -> Result<Option<i32>, PlanError> {
        if self.bind_proper(values)? == Bound::Null { Ok(None) } else { self.bind_int(values) }
    }

    /// Binds a `bigint`. Returns `None` if it is unset.
    pub(super) fn bind_bigint(&self, values: &BoundValues<'_>) -> Result<Option<i64>, PlanError> {
        let value = match self.bind_proper(values)? {
            Bound::Value(value) => value,
            Bound::Unset => return Ok(None),
            Bound::Null => return Err(PlanError::Null { name: self.name.clone() }),
        };
        Ok(value.as_ref().try_into().ok().map(i64::from_be_bytes))
    }

    /// Binds a list or set and returns its elements.
    pub(super) fn bind_elements(
        &self,
        values: &BoundValues<'_>,
    ) -> Result<Vec<Vec<u8>>, PlanError> {
        let list = self.there(self.bind_whole(values)?)?;
        let each = elements(&self.kind, &list).map_err(|source| self.refused(source))?;
        each.map(|element| {
            let element = element.map_err(|source| self.refused(source))?;
            values.spend(element.len())?;
            Ok(element.to_vec())
        })
        .collect()
    }

    fn normal<'a>(&self, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, PlanError> {
        normalise(&self.kind, bytes).map_err(|source| self.refused(source))
    }

    /// Evaluates a function call, or returns its cached result.
    fn called(
        &self,
        number: u16,
        function: &Function,
        arguments: &[Self],
        values: &BoundValues<'_>,
    ) -> Result<Option<Vec<u8>>, PlanError> {
        if let Some(value) = values.called.borrow().get(&number) {
            return Ok(value.clone());
        }
        let here = || PlanError::unsupported("a function call in this position");
        let calls = values.calls.as_ref().ok_or_else(here)?;
        let arguments = arguments.iter().map(|argument| match argument.bind_whole(values)? {
            Bound::Value(value) => Ok(Some(value.into_owned())),
            Bound::Null => Ok(None),
            Bound::Unset => Err(PlanError::Unset { name: argument.name.clone() }),
        });
        let value = function.call(&arguments.collect::<Result<Vec<_>, _>>()?, calls)?;
        if let Some(value) = &value {
            self.normal(value)?;
        }
        values.called.borrow_mut().insert(number, value.clone());
        Ok(value)
    }

    /// Serializes a collection of `count` elements. For a map, `each` alternates keys and values.
    fn joined<'s>(
        &self,
        count: usize,
        each: impl IntoIterator<Item = &'s Self>,
        values: &BoundValues<'_>,
    ) -> Result<Vec<u8>, PlanError> {
        let mut joined = self.length(count)?.to_vec();
        for element in each {
            let value = element.there(element.bind_whole(values)?)?;
            joined.extend_from_slice(&self.length(value.len())?);
            joined.extend_from_slice(&value);
        }
        self.normal(&joined).map(Cow::into_owned)
    }

    /// Serializes a vector. Null elements are rejected.
    fn vector(&self, each: &[Self], values: &BoundValues<'_>) -> Result<Vec<u8>, PlanError> {
        let elements = each.iter().map(|element| element.there(element.bind_whole(values)?));
        let elements = elements.collect::<Result<Vec<_>, _>>()?;
        let of = each.first().map_or(&self.kind, |element| &element.kind);
        let joined = vector::joined(of, elements.iter().map(AsRef::as_ref));
        self.normal(&joined.map_err(|source| self.refused(source))?).map(Cow::into_owned)
    }

    /// Serializes a tuple. Fields may be null.
    fn tuple(&self, each: &[Self], values: &BoundValues<'_>) -> Result<Vec<u8>, PlanError> {
        let mut joined = Vec::new();
        for field in each {
            match field.bind_whole(values)? {
                Bound::Value(value) => {
                    joined.extend_from_slice(&self.length(value.len())?);
                    joined.extend_from_slice(&value);
                }
                Bound::Null => joined.extend_from_slice(&(-1_i32).to_be_bytes()),
                Bound::Unset => return Err(PlanError::Unset { name: field.name.clone() }),
            }
        }
        self.normal(&joined).map(Cow::into_owned)
    }

    fn length(&self, len: usize) -> Result<[u8; 4], PlanError> {
        let too_large = || types::ValueError::TooLarge { kind: self.kind.clone() };
        i32::try_from(len).map(i32::to_be_bytes).map_err(|_| self.refused(too_large()))
    }

    fn refused(&self, source: types::ValueError) -> PlanError {
        PlanError::Value { name: self.name.clone(), source }
    }
}

#[cfg(test)]
mod tests;
