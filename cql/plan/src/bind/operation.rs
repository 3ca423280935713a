//! Type inference for calls, casts, arithmetic, and collection literals without an expected type.
//!
//! A constant takes the preferred type of its position if it is valid for that type. Otherwise its
//! type follows from its syntax. Each term is visited once, however deeply it is nested.

use schema::Table;
use sql::{Literal, Operator, Qualified, Term, TermKind, TypeName};
use types::CqlType;

use super::{Expression, Markers, Slot};
use crate::error::PlanError;
use crate::functions::{ArgumentInfo, Function, beside, is_castable, kind_of};

impl Markers {
    /// Plans a term and infers its type.
    fn own(
        &mut self,
        term: &Term,
        name: &str,
        preferred: Option<&CqlType>,
    ) -> Result<Expression, PlanError> {
        let (kind, slot) = match &term.kind {
            TermKind::Literal(literal) => {
                return self.expression(term, name, &constant_kind(literal, preferred)?);
            }
            TermKind::Marker(marker) => {
                let untyped = || PlanError::Untyped { term: term.to_string() };
                let kind = preferred.ok_or_else(untyped)?;
                self.count(name, kind)?;
                return Ok(self.marker(marker, name, kind));
            }
            TermKind::Hinted { kind, term } => {
                let unknown = || PlanError::unsupported(format!("type {kind}"));
                return self.expression(term, name, kind.of_values().ok_or_else(unknown)?);
            }
            TermKind::Tuple(terms) if terms.len() == 1 => {
                return self.own(&terms[0], name, preferred);
            }
            TermKind::Call { function, arguments } => self.call(function, arguments, preferred)?,
            TermKind::Cast { term, kind } => self.cast(term, kind, name)?,
            TermKind::Arithmetic { .. } | TermKind::Negated(_) => {
                self.operation(term, name, preferred)?
            }
            TermKind::List(terms) | TermKind::Set(terms) => {
                let (of, each) = self.alike(terms.iter(), name)?;
                let of = Box::new(of);
                let is_list = matches!(term.kind, TermKind::List(_));
                let kind = if is_list { CqlType::List(of) } else { CqlType::Set(of) };
                (kind, Slot::Elements(each))
            }
            TermKind::Map(pairs) => {
                let (key, keys) = self.alike(pairs.iter().map(|(key, _)| key), name)?;
                let (of, values) = self.alike(pairs.iter().map(|(_, value)| value), name)?;
                let kind = CqlType::Map(Box::new(key), Box::new(of));
                (kind, Slot::Entries(keys.into_iter().zip(values).collect()))
            }
            TermKind::Tuple(terms) if terms.len() > CqlType::FIELDS_MAX => {
                return Err(PlanError::TooManyFields);
            }
            TermKind::Tuple(terms) => {
                let each = terms.iter().map(|term| self.own(term, name, None));
                let each = each.collect::<Result<Vec<_>, _>>()?;
                let kinds = each.iter().map(|one| one.kind.clone()).collect();
                (CqlType::Tuple(kinds), Slot::Fields(each))
            }
            TermKind::Fields(_) => return Err(PlanError::Untyped { term: term.to_string() }),
        };
        self.count(name, &kind)?;
        Ok(Expression { name: name.to_owned(), kind, slot })
    }

    /// Plans terms that must all have the type of the first, which may be widened.
    fn alike<'t>(
        &mut self,
        mut terms: impl Iterator<Item = &'t Term> + Clone,
        name: &str,
    ) -> Result<(CqlType, Vec<Expression>), PlanError> {
        let untyped = || PlanError::Untyped { term: "an empty collection".to_owned() };
        let widest = widest_number(terms.clone().map(Some));
        let first = self.own(terms.next().ok_or_else(untyped)?, name, widest.as_ref())?;
        let kind = first.kind.clone();
        let mut each = vec![first];
        for term in terms {
            each.push(self.expression(term, name, &kind)?);
        }
        Ok((kind, each))
    }

    /// Plans a function call and returns its result type.
    pub(super) fn call(
        &mut self,
        function: &Qualified,
        terms: &[Term],
        wanted: Option<&CqlType>,
    ) -> Result<(CqlType, Slot), PlanError> {
        let unknown = || PlanError::UnknownFunction { function: function.to_string() };
        if function.keyspace.as_ref().is_some_and(|name| name.text != "system") {
            return Err(unknown());
        }
        let name = function.name.text.as_str();
        let called = |place: usize| format!("arg{place}(system.{name})");
        if let Some(table) = self.table.clone().filter(|_| name == "token") {
            return self.token(&table, terms);
        }
        let mut built = Vec::with_capacity(terms.len());
        for (place, term) in terms.iter().enumerate() {
            built.push(match &term.bare().kind {
                TermKind::Literal(_) | TermKind::Marker(_) => None,
                _ => Some(self.own(term, &called(place), None)?),
            });
        }
        let given =
            terms.iter().zip(&built).map(|(term, built)| match (built, &term.bare().kind) {
                (Some(built), _) => ArgumentInfo::Typed(&built.kind),
                (None, TermKind::Literal(literal)) => ArgumentInfo::Constant(literal),
                (None, _) => ArgumentInfo::Marker,
            });
        let given: Vec<_> = given.collect();
        let function = Function::choose(name, &given, wanted)?.ok_or_else(unknown)?;
        if function.is_of_rows() {
            return Err(PlanError::FunctionOfRows { function: name.to_owned() });
        }
        let mut arguments = Vec::with_capacity(terms.len());
        for (place, (term, built)) in terms.iter().zip(built).enumerate() {
            arguments.push(match built {
                Some(built) => built,
                None => self.expression(term, &called(place), &function.takes()[place])?,
            });
        }
        Ok((function.gives(), self.numbered(function, arguments)?))
    }

    /// Plans `token()` of a partition key of `table`.
    fn token(&mut self, table: &Table, terms: &[Term]) -> Result<(CqlType, Slot), PlanError> {
        let function = Function::token(table);
        if function.takes().len() != terms.len() {
            let key: Vec<_> = table.partition_key().map(|column| column.name.as_str()).collect();
            let takes = format!("a value for each column of the partition key: {}", key.join(", "));
            return Err(PlanError::Arguments { function: "token".to_owned(), takes });
        }
        let each = terms.iter().zip(function.takes()).enumerate().map(|(place, (term, kind))| {
            self.expression(term, &format!("arg{place}(system.token)"), kind)
        });
        let arguments = each.collect::<Result<_, _>>()?;
        Ok((function.gives(), self.numbered(function, arguments)?))
    }

    /// Plans `CAST(term AS to)` and returns its result type.
    pub(super) fn cast(
        &mut self,
        term: &Term,
        to: &TypeName,
        name: &str,
    ) -> Result<(CqlType, Slot), PlanError> {
        let Some(to) = to.of_values() else {
            return Err(PlanError::unsupported(format!("CAST to {to}")));
        };
        let argument = self.own(term, name, None)?;
        let from = argument.kind.thawed().clone();
        if !is_castable(&from, to) {
            return Err(PlanError::Cast { from, to: to.clone() });
        }
        Ok((to.clone(), self.numbered(Function::Cast(from, to.clone()), vec![argument])?))
    }

    /// Plans an arithmetic operation and returns its result type.
    pub(super) fn operation(
        &mut self,
        term: &Term,
        name: &str,
        preferred: Option<&CqlType>,
    ) -> Result<(CqlType, Slot), PlanError> {
        let (function, arguments) = match &term.kind {
            TermKind::Negated(of) => {
                let of = self.own(of, name, preferred)?;
                (Function::negated(&of.kind, &of.name)?, vec![of])
            }
            TermKind::Arithmetic { left, operator, right } => {
                let (one, other) = self.sides((left, right), name, preferred)?;
                let function = Function::between(*operator, &one.kind, &other.kind);
                let refused = || operands(*operator, (left, &one.kind), (right, &other.kind));
                (function.ok_or_else(refused)?, vec![one, other])
            }
            _ => return Err(PlanError::Untyped { term: term.to_string() }),
        };
        Ok((function.gives(), self.numbered(function, arguments)?))
    }

    /// Plans both operands. Without a preferred type, a marker takes the type of the other operand.
    fn sides(
        &mut self,
        (left, right): (&Term, &Term),
        name: &str,
        preferred: Option<&CqlType>,
    ) -> Result<(Expression, Expression), PlanError> {
        let is_marker = |term: &Term| term.bare().marker().is_some();
        if preferred.is_none() && is_marker(left) {
            let right = self.own(right, name, None)?;
            return Ok((self.own(left, name, Some(&right.kind))?, right));
        }
        let mut one = self.own(left, name, preferred)?;
        let kind = beside(&one.kind);
        let wants = kind == CqlType::Duration || is_marker(right) && preferred.is_none();
        let mut other = self.own(right, name, if wants { Some(&kind) } else { preferred })?;
        // As in Cassandra, a whole number beside a typed decimal stays an integer, which decides
        // the scale of the result.
        if is_whole_beside_decimal(left, (right, &other)) {
            one = self.own(left, name, None)?;
        } else if is_whole_beside_decimal(right, (left, &one)) {
            other = self.own(right, name, None)?;
        }
        Ok((one, other))
    }
}

fn is_whole_beside_decimal(term: &Term, (other, planned): (&Term, &Expression)) -> bool {
    let is_typed = matches!(
        other.bare().kind,
        TermKind::Hinted { .. } | TermKind::Cast { .. } | TermKind::Call { .. }
    );
    let is_whole = matches!(term.bare().kind, TermKind::Literal(Literal::Integer(_)));
    is_whole && is_typed && planned.kind == CqlType::Decimal
}

/// Returns the type of a constant: `preferred` if the constant is valid for it, otherwise its
/// default type.
pub(crate) fn constant_kind(
    literal: &Literal,
    preferred: Option<&CqlType>,
) -> Result<CqlType, PlanError> {
    match preferred {
        Some(kind) if *literal != Literal::Null && literal.value(kind).is_ok() => Ok(kind.clone()),
        _ => kind_of(literal),
    }
}

/// Returns the type that holds all numeric constants of a collection, if it begins with one. The
/// elements that are not terms are `None`.
pub(crate) fn widest_number<'t>(terms: impl Iterator<Item = Option<&'t Term>>) -> Option<CqlType> {
    const WIDTHS: [CqlType; 4] = [CqlType::Int, CqlType::Bigint, CqlType::Varint, CqlType::Double];
    let mut widths = terms.map(|term| {
        let TermKind::Literal(literal) = &term?.kind else { return None };
        let kind = kind_of(literal).ok()?;
        WIDTHS.iter().position(|width| *width == kind)
    });
    let first = widths.next()??;
    Some(WIDTHS[widths.flatten().fold(first, usize::max)].clone())
}

/// Builds the error for an operator that does not support these operand types.
pub(crate) fn operands(
    operator: Operator,
    left: (&impl ToString, &CqlType),
    right: (&impl ToString, &CqlType),
) -> PlanError {
    let shown = |(of, kind): (String, &CqlType)| format!("{of} ({kind})");
    let left = shown((left.0.to_string(), left.1));
    PlanError::Operands { operator, left, right: shown((right.0.to_string(), right.1)) }
}
