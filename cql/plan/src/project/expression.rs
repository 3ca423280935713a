//! Resolves selectors other than plain columns: calls, casts, arithmetic, collections and literals.
//!
//! Types are inferred from columns and constants: `t + 1` is an `int` if `t` is a `tinyint`, and
//! `{k, 5}` is a set of the type of `k`. An expression that contains aggregates, such as
//! `max(v) - min(v)`, is evaluated once the aggregates are known. Any per-row values in it come
//! from the first row.

use sql::{FunctionId, Literal, Name, ReturnType, Selector, Term, TermKind, TypeName};
use types::CqlType;

use super::{Item, Named, ResolvedSelector, Resolver, ValueSource};
use crate::bind::{constant_kind, operands, widest_number};
use crate::error::PlanError;
use crate::functions::{ArgumentInfo, Function, beside, is_assignable, is_castable, is_compatible};
use crate::total::Aggregate;

/// A resolved selector and its name.
type NamedSelector = (ResolvedSelector, String);

/// A common type, the selectors of that type, and their names.
type Alike = (CqlType, Vec<ResolvedSelector>, Vec<String>);

impl Resolver<'_, '_> {
    /// Resolves a nested selector. An aggregate is replaced by a reference to a part.
    pub(super) fn each(
        &mut self,
        selector: &Selector,
        preferred: Option<&CqlType>,
    ) -> Result<NamedSelector, PlanError> {
        let Named { item, name } = self.item(selector, preferred)?;
        Ok((self.part(item), name))
    }

    fn part(&mut self, item: Item) -> ResolvedSelector {
        match item {
            Item::Each(shown) => shown,
            item => {
                let kind = item.kind();
                self.parts.push(item);
                ResolvedSelector { kind, of: ValueSource::Part(self.parts.len() - 1) }
            }
        }
    }

    /// Combines a top-level item with the aggregates nested in it.
    pub(super) fn whole(&mut self, item: Item) -> Item {
        match (item, std::mem::take(&mut self.parts)) {
            (Item::Each(mut shown), mut parts) if !parts.is_empty() => {
                lift(&mut shown, &mut parts);
                Item::Made(shown, parts)
            }
            (item, _) => item,
        }
    }

    /// Combines all items into the single column of SELECT JSON.
    pub(super) fn json(&mut self, named: Vec<Named>) -> Named {
        let mut names = Vec::with_capacity(named.len());
        let mut values = Vec::with_capacity(named.len());
        for Named { item, name } in named {
            names.push(name);
            let shown = self.part(item);
            let (id, takes) = (FunctionId::ToJson, vec![shown.kind.clone()]);
            values.push(called(Function::Named { id, takes, gives: CqlType::Text }, vec![shown]));
        }
        let item = Item::Each(called(Function::JsonRow(names), values));
        Named { item: self.whole(item), name: "[json]".to_owned() }
    }

    /// Resolves a scalar function or an aggregate. Returns `None` if the name is unknown.
    pub(super) fn of_values(
        &mut self,
        function: &str,
        arguments: &[Selector],
    ) -> Result<Option<Named>, PlanError> {
        let aggregates = self.parts.len();
        let mut built = Vec::with_capacity(arguments.len());
        for argument in arguments {
            let is_open = matches!(bare(argument), Selector::Term(_));
            let preferred = vector_kind(function, bare(argument));
            built.push(if is_open { None } else { Some(self.each(argument, preferred.as_ref())?) });
        }
        let given: Vec<_> = arguments.iter().zip(&built).map(given).collect();
        let Some(found) = Function::choose(function, &given, None)? else { return Ok(None) };
        let mut values = Vec::with_capacity(arguments.len());
        let mut names = Vec::with_capacity(arguments.len());
        for (place, (argument, built)) in arguments.iter().zip(built).enumerate() {
            let (shown, name) = match (built, bare(argument)) {
                (Some(built), _) => built,
                (None, Selector::Term(term)) => {
                    let kind = found.takes()[place].clone();
                    let at = self.bound(term, "[selection]", &kind)?;
                    (ResolvedSelector { kind, of: ValueSource::Term(at) }, name_of(term))
                }
                (None, _) => self.each(argument, None)?,
            };
            values.push(shown);
            names.push(name);
        }
        let name = format!("system.{function}({})", names.join(", "));
        let Some(total) = Aggregate::find(function) else {
            let is_counter = match sql::Function::find(function) {
                Some(known) => {
                    known.forms.iter().all(|form| matches!(form.gives, ReturnType::Same))
                        && values.first().is_some_and(|it| it.is_counter(self.table, &self.parts))
                }
                None => function.ends_with("counter"),
            };
            let item = Item::Each(called(found, values).counter_if(is_counter));
            return Ok(Some(Named { item, name }));
        };
        if self.parts.len() > aggregates {
            let takes = "no other aggregate".to_owned();
            return Err(PlanError::Arguments { function: function.to_owned(), takes });
        }
        Ok(Some(Named { item: Item::Aggregate(total, values.pop()), name }))
    }

    pub(super) fn cast(&mut self, selector: &Selector, to: &TypeName) -> Result<Named, PlanError> {
        let (shown, name) = self.each(selector, None)?;
        let is_counter = shown.is_counter(self.table, &self.parts);
        let kind = match to {
            TypeName::Known(kind) | TypeName::Sized { kind, .. } => kind,
            TypeName::Other { .. } if is_counter => {
                return Ok(Named { item: Item::Each(shown), name });
            }
            TypeName::Other { .. } => {
                return Err(PlanError::Cast { from: shown.kind, to: CqlType::Counter });
            }
        };
        if !is_castable(&shown.kind, kind) {
            return Err(PlanError::Cast { from: shown.kind, to: kind.clone() });
        }
        let is_same = shown.kind == *kind && !is_counter;
        let name = if is_same { name } else { format!("cast({name} as {kind})") };
        Ok(Named::each(kind.clone(), ValueSource::Cast(Box::new(shown), kind.clone()), name))
    }

    /// `a.field`.
    pub(super) fn field(&mut self, of: &Selector, field: &Name) -> Result<Named, PlanError> {
        let (shown, name) = self.each(of, None)?;
        let found = match shown.kind.thawed() {
            CqlType::User(user) => {
                user.place_of(&field.text).map(|at| (at, user.kinds[at].clone()))
            }
            _ => None,
        };
        let Some((place, kind)) = found else {
            let (kind, field) = (shown.kind, field.text.clone());
            return Err(PlanError::NoField { name, kind, field });
        };
        let name = format!("{name}.{}", field.text);
        Ok(Named::each(kind, ValueSource::Field(Box::new(shown), place), name))
    }

    /// `m[k]`, `s[v]`, `l[i]`.
    pub(super) fn element(&mut self, of: &Selector, key: &Term) -> Result<Named, PlanError> {
        let (shown, name) = self.each(of, None)?;
        let (by, gives) = elements_of(&shown.kind, &name)?;
        let text = format!("{name}[{}]", name_of(key));
        let key = self.bound(key, &marked(&shown.kind, &name), &by)?;
        Ok(Named::each(gives, ValueSource::Element(Box::new(shown), key), text))
    }

    /// `m[a..b]`, `s[a..]`, `l[..b]`.
    pub(super) fn slice(
        &mut self,
        of: &Selector,
        from: Option<&Term>,
        to: Option<&Term>,
    ) -> Result<Named, PlanError> {
        let (shown, name) = self.each(of, None)?;
        let (by, _) = elements_of(&shown.kind, &name)?;
        let end = |end: Option<&Term>| end.map(name_of).unwrap_or_default();
        let text = format!("{name}[{}..{}]", end(from), end(to));
        let marked = marked(&shown.kind, &name);
        let is_of_column = match &shown.of {
            ValueSource::Regular(_) => shown.kind.is_unfrozen_collection(),
            ValueSource::Call(Function::Slice { is_of_column, .. }, _) => *is_of_column,
            _ => false,
        };
        let (kind, has_from) = (shown.kind.clone(), from.is_some());
        let function = Function::Slice { kind, has_from, is_of_column };
        let mut arguments = vec![shown];
        for end in from.into_iter().chain(to) {
            let of = ValueSource::Term(self.bound(end, &marked, &by)?);
            arguments.push(ResolvedSelector { kind: by.clone(), of });
        }
        Ok(Named { item: Item::Each(called(function, arguments)), name: text })
    }

    /// A constant or a marker.
    pub(super) fn term(
        &mut self,
        term: &Term,
        preferred: Option<&CqlType>,
    ) -> Result<Named, PlanError> {
        let kind = match (&term.kind, preferred) {
            (TermKind::Literal(literal), _) => constant_kind(literal, preferred)?,
            (_, Some(kind)) => kind.clone(),
            (_, None) => return Err(PlanError::Untyped { term: term.to_string() }),
        };
        let at = self.bound(term, "[selection]", &kind)?;
        Ok(Named::each(kind, ValueSource::Term(at), name_of(term)))
    }

    /// Resolves a selector that is composed of other selectors.
    pub(super) fn expression(
        &mut self,
        selector: &Selector,
        preferred: Option<&CqlType>,
    ) -> Result<Named, PlanError> {
        let wanted = preferred.map(CqlType::thawed);
        let (shown, name) = match (selector, wanted) {
            (Selector::Hinted { kind, selector }, _) => return self.hinted(kind, selector),
            (Selector::Negated(of), _) => {
                let (shown, name) = self.each(of, preferred)?;
                let function = Function::negated(&shown.kind, &name)?;
                (called(function, vec![shown]), format!("-{name}"))
            }
            (Selector::Arithmetic { left, operator, right }, _) => {
                let is_ascii = [left, right].map(|of| is_ascii_literal(of));
                let [(mut one, left), (mut other, right)] = self.sides((left, right), preferred)?;
                match (&one.kind, &other.kind, is_ascii) {
                    (CqlType::Ascii, CqlType::Text, [_, true]) => other.kind = CqlType::Ascii,
                    (CqlType::Text, CqlType::Ascii, [true, _]) => one.kind = CqlType::Ascii,
                    _ => {}
                }
                let function = Function::between(*operator, &one.kind, &other.kind);
                let refused = || operands(*operator, (&left, &one.kind), (&right, &other.kind));
                let function = function.ok_or_else(refused)?;
                (called(function, vec![one, other]), format!("{left} {operator} {right}"))
            }
            (Selector::Tuple(of), Some(CqlType::Tuple(kinds))) => self.tuple(of, kinds)?,
            (Selector::Tuple(of), _) if of.len() == 1 => {
                let (shown, name) = self.each(&of[0], preferred)?;
                (shown, format!("({name})"))
            }
            (Selector::Tuple(of), _) => self.tuple(of, &[])?,
            (Selector::List(of), Some(kind @ CqlType::Vector(element, len)))
                if of.len() == usize::from(*len) =>
            {
                let (_, each, names) = self.alike(of.iter(), Some(CqlType::clone(element)))?;
                (called(Function::Made(kind.clone()), each), format!("[{}]", names.join(", ")))
            }
            (Selector::List(of), _) => {
                let wanted = match wanted {
                    Some(CqlType::List(of)) => Some(CqlType::clone(of)),
                    _ => None,
                };
                let (kind, each, names) = self.alike(of.iter(), wanted)?;
                let kind = CqlType::List(Box::new(kind));
                (called(Function::Made(kind), each), format!("[{}]", names.join(", ")))
            }
            (Selector::Set(of), Some(kind @ CqlType::Map(..))) if of.is_empty() => {
                (called(Function::Made(kind.clone()), Vec::new()), "{}".to_owned())
            }
            (Selector::Set(of), _) => {
                let wanted = match wanted {
                    Some(CqlType::Set(of)) => Some(CqlType::clone(of)),
                    _ => None,
                };
                let (kind, each, names) = self.alike(of.iter(), wanted)?;
                let kind = CqlType::Set(Box::new(kind));
                (called(Function::Made(kind), each), format!("{{{}}}", names.join(", ")))
            }
            (Selector::Map(pairs), _) => self.map(pairs, wanted)?,
            // If a map is expected, the field names are columns that supply its keys.
            (Selector::Fields(fields), Some(CqlType::Map(..))) => {
                let column = |name: &Name| Selector::Column(name.clone());
                let pairs: Vec<_> =
                    fields.iter().map(|(name, value)| (column(name), value.clone())).collect();
                self.map(&pairs, wanted)?
            }
            (other, _) => return Err(PlanError::Untyped { term: other.to_string() }),
        };
        Ok(Named { item: Item::Each(shown), name })
    }

    /// `(type) a`.
    fn hinted(&mut self, kind: &TypeName, selector: &Selector) -> Result<Named, PlanError> {
        let Some(wanted) = kind.of_values() else {
            return Err(PlanError::unsupported(format!("type {kind}")));
        };
        let named = |of, name| {
            let shown = ResolvedSelector { kind: wanted.clone(), of };
            let item = Item::Each(shown.counter_if(kind.is_counter()));
            Named { item, name: format!("({kind}){name}") }
        };
        if let Selector::Term(term) = selector {
            let at = self.bound(term, "[selection]", wanted)?;
            return Ok(named(ValueSource::Term(at), name_of(term)));
        }
        let (shown, name) = self.each(selector, Some(wanted))?;
        // A selected value is not validated, and not every bigint is a time of day.
        let accepts = if *wanted == CqlType::Time { is_assignable } else { is_compatible };
        if !accepts(&shown.kind, wanted) {
            let (gives, wanted) = (shown.kind, wanted.clone());
            return Err(PlanError::OtherType { term: name, gives, wanted });
        }
        Ok(named(shown.of, name))
    }

    /// Resolves both operands. Without a preferred type, a marker takes the type of the other
    /// operand.
    fn sides(
        &mut self,
        (left, right): (&Selector, &Selector),
        preferred: Option<&CqlType>,
    ) -> Result<[NamedSelector; 2], PlanError> {
        let is_marker =
            |of: &Selector| matches!(bare(of), Selector::Term(term) if term.marker().is_some());
        if preferred.is_none() && is_marker(left) {
            let right = self.each(right, None)?;
            return Ok([self.each(left, Some(&right.0.kind))?, right]);
        }
        let left = self.each(left, preferred)?;
        let other = beside(&left.0.kind);
        let wants = other == CqlType::Duration || is_marker(right) && preferred.is_none();
        let right = self.each(right, if wants { Some(&other) } else { preferred })?;
        Ok([left, right])
    }

    fn tuple(&mut self, of: &[Selector], wanted: &[CqlType]) -> Result<NamedSelector, PlanError> {
        if of.len() > CqlType::FIELDS_MAX {
            return Err(PlanError::TooManyFields);
        }
        let mut each = Vec::with_capacity(of.len());
        let mut names = Vec::with_capacity(of.len());
        for (place, of) in of.iter().enumerate() {
            let (shown, name) = self.each(of, wanted.get(place))?;
            each.push(shown);
            names.push(name);
        }
        let kind = CqlType::Tuple(each.iter().map(|shown| shown.kind.clone()).collect());
        Ok((called(Function::Made(kind), each), format!("({})", names.join(", "))))
    }

    fn map(
        &mut self,
        pairs: &[(Selector, Selector)],
        wanted: Option<&CqlType>,
    ) -> Result<NamedSelector, PlanError> {
        let (key, of) = match wanted {
            Some(CqlType::Map(key, of)) => (Some(CqlType::clone(key)), Some(CqlType::clone(of))),
            _ => (None, None),
        };
        let (key, keys, key_names) = self.alike(pairs.iter().map(|(key, _)| key), key)?;
        let (of, values, names) = self.alike(pairs.iter().map(|(_, value)| value), of)?;
        let kind = CqlType::Map(Box::new(key), Box::new(of));
        let each = keys.into_iter().zip(values).flat_map(|(key, value)| [key, value]).collect();
        let names: Vec<_> =
            key_names.iter().zip(names).map(|(key, value)| format!("{key}: {value}")).collect();
        Ok((called(Function::Made(kind), each), format!("{{{}}}", names.join(", "))))
    }

    /// Resolves selectors that must all have the type `wanted`, or else that of the first, which
    /// may be widened.
    fn alike<'s>(
        &mut self,
        of: impl Iterator<Item = &'s Selector> + Clone,
        wanted: Option<CqlType>,
    ) -> Result<Alike, PlanError> {
        let mut wanted = wanted.or_else(|| widest_number(of.clone().map(term_of)));
        let (mut each, mut names) = (Vec::new(), Vec::new());
        for of in of {
            let (shown, name) = self.each(of, wanted.as_ref())?;
            let kind = wanted.get_or_insert_with(|| shown.kind.clone());
            if !is_assignable(&shown.kind, kind) {
                let (gives, wanted) = (shown.kind, kind.clone());
                return Err(PlanError::OtherType { term: name, gives, wanted });
            }
            each.push(shown);
            names.push(name);
        }
        let untyped = || PlanError::Untyped { term: "an empty collection".to_owned() };
        Ok((wanted.ok_or_else(untyped)?, each, names))
    }

    /// Registers a term and returns its index.
    pub(super) fn bound(
        &mut self,
        term: &Term,
        name: &str,
        kind: &CqlType,
    ) -> Result<usize, PlanError> {
        self.terms.push(self.markers.expression(term, name, kind)?);
        Ok(self.terms.len() - 1)
    }
}

fn term_of(selector: &Selector) -> Option<&Term> {
    if let Selector::Term(term) = selector { Some(term) } else { None }
}

/// Returns the type of a vector literal with bind markers in a similarity function. Its elements
/// are floats, as in Cassandra.
fn vector_kind(function: &str, argument: &Selector) -> Option<CqlType> {
    let Selector::List(of) = argument else { return None };
    let terms: Vec<_> = of.iter().map(term_of).collect::<Option<_>>()?;
    let is_similarity = matches!(
        sql::Function::find(function)?.id,
        FunctionId::SimilarityCosine
            | FunctionId::SimilarityDotProduct
            | FunctionId::SimilarityEuclidean
    );
    let has_marker = terms.iter().any(|term| term.marker().is_some());
    (is_similarity && has_marker).then(|| CqlType::List(Box::new(CqlType::Float)))
}

/// Describes an argument for overload resolution.
fn given<'a>((argument, built): (&'a Selector, &'a Option<NamedSelector>)) -> ArgumentInfo<'a> {
    match (built, bare(argument)) {
        (Some((shown, _)), _) => ArgumentInfo::Typed(&shown.kind),
        (None, Selector::Term(Term { kind: TermKind::Literal(literal), .. })) => {
            ArgumentInfo::Constant(literal)
        }
        (None, _) => ArgumentInfo::Marker,
    }
}

/// Returns the name of a marker that selects part of a collection.
fn marked(kind: &CqlType, name: &str) -> String {
    match kind.thawed() {
        CqlType::Set(_) => format!("value({name})"),
        _ => format!("key({name})"),
    }
}

/// Builds the selector for a function call.
pub(super) fn called(function: Function, arguments: Vec<ResolvedSelector>) -> ResolvedSelector {
    ResolvedSelector { kind: function.gives(), of: ValueSource::Call(function, arguments) }
}

/// Moves per-row values into `parts`, because no row is available when the aggregates are finished.
fn lift(shown: &mut ResolvedSelector, parts: &mut Vec<Item>) {
    match &mut shown.of {
        ValueSource::Call(_, of) => {
            for of in of {
                lift(of, parts);
            }
        }
        ValueSource::Cast(of, _) | ValueSource::Element(of, _) | ValueSource::Field(of, _) => {
            lift(of, parts);
        }
        ValueSource::Part(_) | ValueSource::Term(_) => {}
        _ => {
            let of = std::mem::replace(&mut shown.of, ValueSource::Part(parts.len()));
            parts.push(Item::Each(ResolvedSelector { kind: shown.kind.clone(), of }));
        }
    }
}

/// Strips enclosing parentheses from a selector.
fn bare(selector: &Selector) -> &Selector {
    match selector {
        Selector::Tuple(of) if of.len() == 1 => bare(&of[0]),
        other => other,
    }
}

fn is_ascii_literal(selector: &Selector) -> bool {
    let Selector::Term(term) = bare(selector) else { return false };
    matches!(&term.kind, TermKind::Literal(Literal::Text(text)) if text.is_ascii())
}

/// Returns the column name for a constant or marker.
pub(super) fn name_of(term: &Term) -> String {
    match &term.kind {
        TermKind::Literal(Literal::Null) => "NULL".to_owned(),
        // Cassandra does not escape quotes in a column name.
        TermKind::Literal(Literal::Text(text)) => format!("'{text}'"),
        TermKind::Tuple(terms) => {
            format!("({})", terms.iter().map(name_of).collect::<Vec<_>>().join(", "))
        }
        _ => term.to_string(),
    }
}

/// Returns the key type and the value type for an element selection on a collection.
fn elements_of(kind: &CqlType, name: &str) -> Result<(CqlType, CqlType), PlanError> {
    Ok(match kind.thawed() {
        CqlType::Map(key, value) => (CqlType::clone(key), CqlType::clone(value)),
        CqlType::Set(of) => (CqlType::clone(of), CqlType::clone(of)),
        CqlType::List(of) => (CqlType::Int, CqlType::clone(of)),
        kind => return Err(PlanError::NoElements { name: name.to_owned(), kind: kind.clone() }),
    })
}
