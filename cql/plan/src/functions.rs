//! Evaluates CQL's scalar functions, operators and CAST.
//!
//! ```text
//! now() uuid() currenttimestamp()     depend on the request
//! totimestamp(id)                     convert between time types
//! intasblob(w), blobasint(b)          reinterpret bytes
//! mask_null(v), mask_replace(v, 'x')  mask a value
//! ```
//!
//! `sql::FUNCTIONS` declares the names and signatures. A null argument gives a null result, except
//! that masks also hide null. Times and UUIDs derive from the request's time and its random
//! operation id, so this module needs no clock or random number generator.

mod arithmetic;
mod cast;
mod choose;
mod elements;
mod from_json;
mod instant;
mod mask;
mod math;
mod precise;
mod text;
mod to_json;
mod vector;

use std::cell::Cell;

use schema::Table;
use sql::{FunctionId, Operator};
use types::{CqlType, validate};

pub(super) use arithmetic::beside;
pub(super) use cast::{cast, is_castable};
pub(super) use choose::{ArgumentInfo, is_assignable, is_compatible, kind_of};
pub(super) use from_json::{Json, column};
pub(super) use instant::timeuuid_at;
pub(super) use to_json::JsonWriter;

use self::elements::OfElements;
use self::instant::{
    MS_PER_DAY, TICKS_PER_US, US_PER_MS, UUID_EPOCH, date, floor, instant_ms, number, ticks_of_ms,
    timeuuid_of,
};
use self::math::Math;
use super::budget::{Budget, ITEM_BYTES, number_cost};
use super::context::BindContext;
use super::error::{JsonError, PlanError};
use super::partition_key::token_of;

/// A resolved function or operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Function {
    /// A named function with its argument and result types.
    Named { id: FunctionId, takes: Vec<CqlType>, gives: CqlType },
    /// A cast from the first type to the second.
    Cast(CqlType, CqlType),
    /// A binary operator with its operand and result types.
    Arithmetic(Operator, [CqlType; 2], CqlType),
    /// Negation of a number of this type.
    Negated(CqlType),
    /// Constructs a collection or tuple of this type. For a map, the arguments alternate keys and
    /// values.
    Made(CqlType),
    /// A slice of a collection of this type between two keys. A slice of a non-frozen column is
    /// null if it has no elements, like the column itself.
    Slice { kind: CqlType, has_from: bool, is_of_column: bool },
    /// The second argument, of this type, unless the first is null or an empty slice.
    IfPresent { gives: CqlType, is_slice: bool },
    /// Builds a JSON object with these column names. The arguments are already JSON.
    JsonRow(Vec<String>),
}

/// State shared by the function calls of one request.
#[derive(Debug, Clone)]
pub(super) struct Calls {
    now_us: i64,
    operation: u64,
    /// The number of UUIDs generated so far.
    made: Cell<u64>,
    /// Whether a call has read the clock. Random values are derived from it too.
    has_read_clock: Cell<bool>,
    /// The budget for the values that are bound, copied or computed.
    budget: Budget,
}

/// The encoding of an empty collection.
const NO_ELEMENTS: [u8; 4] = [0; 4];
const NANOS_PER_US: i64 = 1_000;
/// The clock sequence and node of the least and the greatest timeuuid for a given time. These bytes
/// compare as signed numbers.
const LEAST_NODE: [u8; 8] = [0x80; 8];
const GREATEST_NODE: [u8; 8] = [0x7F; 8];

impl Function {
    /// Returns `token()` for the partition key of `table`.
    pub(super) fn token(table: &Table) -> Self {
        let takes = table.partition_key().map(|column| column.ty.clone()).collect();
        Self::Named { id: FunctionId::Token, takes, gives: CqlType::Bigint }
    }

    /// Resolves a binary operator. Returns `None` if it does not support these types.
    pub(super) fn between(operator: Operator, left: &CqlType, right: &CqlType) -> Option<Self> {
        let gives = arithmetic::result(operator, left, right)?;
        let kinds = [left, right].map(|kind| kind.thawed().clone());
        Some(Self::Arithmetic(operator, kinds, gives))
    }

    /// Resolves the negation of a value of this type. Error messages call the operand `name`.
    pub(super) fn negated(kind: &CqlType, name: &str) -> Result<Self, PlanError> {
        if kind.is_number() {
            return Ok(Self::Negated(kind.clone()));
        }
        let takes = format!("one number, and {name} is {}", kind.with_article());
        Err(PlanError::Arguments { function: "-".to_owned(), takes })
    }

    /// Whether this is an aggregate or a row metadata function, rather than a scalar function.
    pub(super) fn is_of_rows(&self) -> bool {
        let Self::Named { id, .. } = self else { return false };
        matches!(
            id,
            FunctionId::Avg
                | FunctionId::ChangeDetails
                | FunctionId::ChangeId
                | FunctionId::ChangeIsRepair
                | FunctionId::ChangeKind
                | FunctionId::ChangePosition
                | FunctionId::Context
                | FunctionId::Count
                | FunctionId::Expiry
                | FunctionId::Max
                | FunctionId::MaxWriteTime
                | FunctionId::Min
                | FunctionId::SiblingCount
                | FunctionId::Sum
                | FunctionId::Token
                | FunctionId::Ttl
                | FunctionId::VersionVector
                | FunctionId::Conflicts
                | FunctionId::IdempotencyKey
                | FunctionId::WriteDot
                | FunctionId::WriteNode
                | FunctionId::WriteTime
        )
    }

    /// Returns the argument types of a named function. The slice is empty for other functions.
    pub(super) fn takes(&self) -> &[CqlType] {
        match self {
            Self::Named { takes, .. } => takes,
            _ => &[],
        }
    }

    /// Returns the result type.
    pub(super) fn gives(&self) -> CqlType {
        match self {
            Self::Named { gives: kind, .. }
            | Self::Cast(_, kind)
            | Self::Arithmetic(_, _, kind)
            | Self::Negated(kind)
            | Self::Made(kind)
            | Self::IfPresent { gives: kind, .. }
            | Self::Slice { kind, .. } => kind.clone(),
            Self::JsonRow(_) => CqlType::Text,
        }
    }

    /// Evaluates the function. Most functions return null for a null or empty argument. The caller
    /// counts the arguments and the result against the budget.
    ///
    /// # Errors
    /// Returns [`PlanError::Value`] if an argument is invalid for its type, or the error of a
    /// failed operation.
    pub(super) fn call(
        &self,
        arguments: &[Option<Vec<u8>>],
        calls: &Calls,
    ) -> Result<Option<Vec<u8>>, PlanError> {
        let typed = self.argument_kinds().iter().zip(arguments);
        let numbers = typed.filter_map(|(kind, value)| Some(number_cost(kind, value.as_ref()?)));
        calls.budget.spend(ITEM_BYTES + numbers.sum::<usize>())?;
        // Many results are as large as all arguments together.
        calls.budget.check(arguments.iter().flatten().map(Vec::len).sum())?;
        if self.computes_with_empty(arguments) {
            return Ok(None);
        }
        let there: Option<Vec<&[u8]>> = arguments.iter().map(Option::as_deref).collect();
        Ok(Some(match (self, there.as_deref()) {
            (Self::Named { id, takes, gives }, _) => {
                return named(*id, takes, gives, arguments, calls);
            }
            (Self::Made(kind), _) => elements::made(kind, arguments)?,
            (Self::Cast(from, to), Some([value])) => cast(from, to, value)?,
            (Self::Arithmetic(operator, [one, other], gives), Some([left, right])) => {
                arithmetic::arithmetic(*operator, [one, other], gives, [*left, *right])?
            }
            (Self::Negated(kind), Some([value])) => arithmetic::negated(kind, value)?,
            (Self::Slice { kind, has_from, is_of_column }, Some([collection, keys @ ..])) => {
                let ends = match keys {
                    [from, to] => (Some(*from), Some(*to)),
                    [key] if *has_from => (Some(*key), None),
                    keys => (None, keys.first().copied()),
                };
                let slice = elements::slice(kind, collection, ends)?;
                return Ok(Some(slice).filter(|slice| !(*is_of_column && *slice == NO_ELEMENTS)));
            }
            (Self::IfPresent { is_slice, .. }, Some([part, value]))
                if !(*is_slice && *part == NO_ELEMENTS) =>
            {
                value.to_vec()
            }
            (Self::JsonRow(names), Some(values)) => to_json::row(names, values, &calls.budget)?,
            _ => return Ok(None),
        }))
    }

    /// Whether an argument is the empty value and the function computes with it. Functions that
    /// only pass on, format or mask their argument accept the empty value.
    fn computes_with_empty(&self, arguments: &[Option<Vec<u8>>]) -> bool {
        let accepts_empty = matches!(
            self,
            Self::Named {
                id: FunctionId::AsBlob
                    | FunctionId::MaskDefault
                    | FunctionId::MaskHash
                    | FunctionId::MaskReplace
                    | FunctionId::ToJson
                    | FunctionId::Token,
                ..
            }
        );
        let mut each = self.argument_kinds().iter().zip(arguments);
        !accepts_empty
            && each.any(|(kind, value)| value.as_ref().is_some_and(|it| kind.is_empty_value(it)))
    }

    /// Returns the types of the arguments. The slice is empty if the function only rearranges them.
    fn argument_kinds(&self) -> &[CqlType] {
        match self {
            Self::Made(_) | Self::Slice { .. } | Self::IfPresent { .. } | Self::JsonRow(_) => &[],
            Self::Named { takes, .. } => takes,
            Self::Arithmetic(_, kinds, _) => kinds,
            Self::Cast(kind, _) | Self::Negated(kind) => std::slice::from_ref(kind),
        }
    }
}

/// Evaluates a named function.
fn named(
    id: FunctionId,
    takes: &[CqlType],
    gives: &CqlType,
    arguments: &[Option<Vec<u8>>],
    calls: &Calls,
) -> Result<Option<Vec<u8>>, PlanError> {
    let refused = |name: String| move |source| PlanError::Value { name, source };
    match (id, takes) {
        (FunctionId::Now, _) => return Ok(Some(calls.timeuuid().to_vec())),
        (FunctionId::Uuid, _) => return Ok(Some(calls.uuid().to_vec())),
        (FunctionId::CurrentTimestamp, _) => {
            return Ok(Some(calls.now_ms().to_be_bytes().to_vec()));
        }
        (FunctionId::CurrentDate, _) => return Ok(Some(date(calls.now_ms()))),
        (FunctionId::CurrentTime, _) => {
            return Ok(Some(calls.nanos_of_day().to_be_bytes().to_vec()));
        }
        (FunctionId::Token, _) => {
            let key: Option<Vec<_>> = arguments.iter().map(Option::as_deref).collect();
            let token = key.map(|key| token_of(&key)).transpose()?;
            return Ok(token.map(|token| token.value().to_be_bytes().to_vec()));
        }
        (FunctionId::MaskNull, _) => return Ok(None),
        (
            FunctionId::SimilarityCosine
            | FunctionId::SimilarityDotProduct
            | FunctionId::SimilarityEuclidean,
            _,
        ) => return vector::similarity(id, takes, arguments),
        (FunctionId::MaskReplace, _) => return Ok(arguments.get(1).cloned().flatten()),
        (FunctionId::MaskDefault, _) => {
            calls.budget.spend(mask::default_values(gives).saturating_mul(ITEM_BYTES))?;
            return mask::default(gives).map(Some).map_err(refused("mask_default()".to_owned()));
        }
        (FunctionId::ToJson, [kind]) => {
            let value = arguments.first().and_then(Option::as_deref);
            return to_json::json(kind, value, &calls.budget).map(Some);
        }
        _ => {}
    }
    let (Some(Some(value)), Some(of)) = (arguments.first(), takes.first()) else { return Ok(None) };
    if let Some(math) = Math::of_id(id) {
        return math.of(of, value).map(Some);
    }
    if let Some(made) = OfElements::of_id(id) {
        return made.of(name_of(id), of, value);
    }
    let (text, budget) = (|| String::from_utf8_lossy(value), &calls.budget);
    Ok(Some(match id {
        FunctionId::ToTimestamp | FunctionId::ToUnixTimestamp => {
            instant_ms(of, value).to_be_bytes().to_vec()
        }
        FunctionId::ToDate => date(instant_ms(of, value)),
        FunctionId::MinTimeuuid => timeuuid_of(ticks_of_ms(number(value)), LEAST_NODE).to_vec(),
        FunctionId::MaxTimeuuid => {
            let next = ticks_of_ms(number(value).wrapping_add(1));
            timeuuid_of(next.wrapping_sub(1), GREATEST_NODE).to_vec()
        }
        FunctionId::Floor => return floor(of, arguments),
        FunctionId::MaskInner => mask::part("mask_inner", &text(), arguments, true, budget)?,
        FunctionId::MaskOuter => mask::part("mask_outer", &text(), arguments, false, budget)?,
        FunctionId::MaskHash => mask::hash(value, arguments.get(1).and_then(Option::as_deref))?,
        FunctionId::BlobAs => {
            validate(gives, value).map_err(refused(format!("blob_as_{gives}()")))?;
            value.clone()
        }
        FunctionId::FromJson => return parse_json(&text(), gives, budget),
        // `<type>_as_blob` returns the bytes unchanged.
        _ => value.clone(),
    }))
}

/// Returns the name of a function, for error messages.
fn name_of(id: FunctionId) -> &'static str {
    let function = sql::FUNCTIONS.iter().find(|function| function.id == id);
    function.map_or("function", |function| function.name)
}

/// Evaluates `from_json()`.
fn parse_json(text: &str, kind: &CqlType, budget: &Budget) -> Result<Option<Vec<u8>>, PlanError> {
    let name = || "from_json()".to_owned();
    let failed = |error| PlanError::FromJson { source: Box::new(error) };
    let value = match Json::parse(text, budget).and_then(|json| json.value(kind, budget)) {
        Ok(value) => value,
        Err(JsonError::OverBudget(error)) => return Err(error.into()),
        Err(source) => return Err(failed(PlanError::Json { name: name(), source })),
    };
    let encoded = value.map(|value| value.encode(kind)).transpose();
    encoded.map_err(|source| failed(PlanError::Value { name: name(), source }))
}

impl Calls {
    pub(super) fn of(request: &BindContext<'_>) -> Self {
        Self::new(request.wall_us, request.operation, request.limits.statement_bytes_max)
    }

    pub(super) fn new(now_us: i64, operation: u64, statement_bytes_max: usize) -> Self {
        let budget = Budget::of_values(statement_bytes_max);
        Self { now_us, operation, made: Cell::new(0), has_read_clock: Cell::new(false), budget }
    }

    /// The budget for the values that are bound, copied or computed.
    pub(super) fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Whether any call so far could have another result in another request.
    pub(super) fn is_volatile(&self) -> bool {
        self.has_read_clock.get()
    }

    fn now_us(&self) -> i64 {
        self.has_read_clock.set(true);
        self.now_us
    }

    fn now_ms(&self) -> i64 {
        self.now_us().div_euclid(US_PER_MS)
    }

    fn nanos_of_day(&self) -> i64 {
        self.now_us().rem_euclid(MS_PER_DAY * US_PER_MS) * NANOS_PER_US
    }

    /// Continues the UUID counter and the budget of an earlier statement in the same batch.
    pub(super) fn advance_past(&self, earlier: &Self) {
        self.made.set(earlier.made.get().max(self.made.get()));
        self.budget.advance_past(&earlier.budget);
    }

    /// Returns pseudo-random bytes that are unique to this call.
    fn fresh(&self) -> [u8; 16] {
        let made = self.made.get();
        self.made.set(made.wrapping_add(1));
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.operation.to_be_bytes());
        hasher.update(&self.now_us().to_be_bytes());
        hasher.update(&made.to_be_bytes());
        let mut bytes = [0; 16];
        hasher.finalize_xof().fill(&mut bytes);
        bytes
    }

    fn uuid(&self) -> [u8; 16] {
        uuid::Builder::from_random_bytes(self.fresh()).into_uuid().into_bytes()
    }

    /// Returns a timeuuid that sorts after the previous one.
    fn timeuuid(&self) -> [u8; 16] {
        let ticks = self.now_us().wrapping_mul(TICKS_PER_US).wrapping_add_unsigned(self.made.get());
        let mut node = [0; 8];
        node.copy_from_slice(&self.fresh()[..8]);
        node[0] = node[0] & 0x3F | 0x80; // The variant of RFC 4122.
        node[2] |= 1; // Multicast bit: not a real MAC address.
        timeuuid_of(ticks.wrapping_add(UUID_EPOCH), node)
    }
}
