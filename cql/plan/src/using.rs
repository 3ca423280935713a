//! Plans the USING attributes: TTL or expiry, timestamp, causal context, idempotency key and
//! consistency level.
//!
//! A context is verified against the single row that the statement addresses. Contexts of other
//! rows, tables or clusters are rejected.

use std::time::Duration;

use repair::version::{CausalContext, Expiry, IdempotencyKey, VersionVector};
use schema::{Conflict, RowKey, Table};
use sql::{Attribute, Literal, Term, TermKind, Using};
use types::{Consistency, CqlType};

use super::bind::{Bound, BoundValues, Expression, Markers};
use super::context::BindContext;
use super::error::{CounterError, PlanError, StaticError};
use super::expiry::ExpiryPlan;
use super::seal::{Opener, Purpose, SealError, increment, pair};

/// The kind of statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    /// Reads.
    Select,
    /// Writes a whole row.
    Insert,
    /// Writes some columns.
    Update,
    /// Deletes rows or columns.
    Delete,
    /// Tests a row.
    Check,
}

impl Verb {
    /// The statement's first word.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Select => "SELECT",
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Check => "CHECK",
        }
    }

    fn sets_columns(self) -> bool {
        matches!(self, Self::Insert | Self::Update)
    }
}

/// The USING attributes of a statement, before values are bound.
#[derive(Debug, Clone, Default)]
pub(super) struct UsingPlan {
    expiry: ExpiryPlan,
    timestamp: Option<Expression>,
    context: Option<Expression>,
    has_null_context: bool,
    idempotency_key: Option<Expression>,
    level: Option<Consistency>,
}

impl UsingPlan {
    /// Plans the attributes of a statement on `table`.
    pub(super) fn new(
        using: &Using,
        table: &Table,
        verb: Verb,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let mut plan = Self { level: using.consistency(), ..Self::default() };
        if verb.sets_columns() {
            plan.expiry = ExpiryPlan::new(using, table, markers)?;
        }
        for attribute in &using.attributes {
            match attribute {
                Attribute::Ttl(_) if !verb.sets_columns() => {
                    return Err(PlanError::Attribute { attribute: "TTL", verb: verb.name() });
                }
                Attribute::Expiry(_) if !verb.sets_columns() => {
                    return Err(PlanError::Attribute { attribute: "EXPIRY", verb: verb.name() });
                }
                Attribute::Timestamp(_) if verb == Verb::Select => {
                    return Err(PlanError::Attribute { attribute: "TIMESTAMP", verb: verb.name() });
                }
                // A marker may be left unset, which `Self::refuse_timestamp` checks.
                Attribute::Timestamp(term)
                    if table.conflict != Conflict::Lww && term.marker().is_none() =>
                {
                    return Err(PlanError::Timestamp { table: table.full_name() });
                }
                Attribute::Timestamp(term) => plan.timestamp = Some(timestamp(term, markers)?),
                Attribute::Context(_) if table.conflict == Conflict::Lww => {
                    return Err(PlanError::no_siblings("USING CONTEXT", table));
                }
                Attribute::Context(term) => {
                    plan.has_null_context = term.kind == TermKind::Literal(Literal::Null);
                    plan.context = Some(markers.expression(term, "[context]", &CqlType::Blob)?);
                }
                Attribute::IdempotencyKey(_) if verb != Verb::Update => {
                    return Err(CounterError::KeyWithoutIncrement.into());
                }
                Attribute::IdempotencyKey(term) => {
                    let key = markers.expression(term, "[idempotency_key]", &CqlType::Blob)?;
                    plan.idempotency_key = Some(key);
                }
                Attribute::ChangesAfter(_) if verb != Verb::Select => {
                    let attribute = "CHANGES AFTER";
                    return Err(PlanError::Attribute { attribute, verb: verb.name() });
                }
                Attribute::Ttl(_)
                | Attribute::Expiry(_)
                | Attribute::ChangesAfter(_)
                | Attribute::Consistency(..) => {}
            }
        }
        Ok(plan)
    }

    /// Whether the statement has USING CONTEXT.
    pub(super) fn has_context(&self) -> bool {
        self.context.is_some()
    }

    /// Whether the statement has the literal `USING CONTEXT null`.
    pub(super) fn has_null_context(&self) -> bool {
        self.has_null_context
    }

    /// Whether the statement has USING IDEMPOTENCY KEY.
    pub(super) fn has_idempotency_key(&self) -> bool {
        self.idempotency_key.is_some()
    }

    /// Returns the statement's idempotency key, if it has the clause.
    ///
    /// # Errors
    /// Fails if the key is null or unset, or was not issued for the partition of `row`.
    pub(super) fn idempotency_key(
        &self,
        values: &BoundValues<'_>,
        row: &RowKey,
        request: &BindContext<'_>,
    ) -> Result<Option<IdempotencyKey>, PlanError> {
        let Some(key) = &self.idempotency_key else { return Ok(None) };
        let key =
            increment::open(opener(request), &row.partition(), &key.bind_proper_value(values)?);
        Ok(Some(key.ok_or(CounterError::BadKey)?))
    }

    /// Plans the attributes of a BATCH.
    pub(super) fn of_batch(using: &Using, markers: &mut Markers) -> Result<Self, PlanError> {
        let mut plan = Self { level: using.consistency(), ..Self::default() };
        for attribute in &using.attributes {
            match attribute {
                Attribute::Ttl(_) => return Err(PlanError::BatchTtl),
                Attribute::Expiry(_) => return Err(PlanError::BatchExpiry),
                Attribute::Context(_) => return Err(PlanError::BatchContext),
                Attribute::IdempotencyKey(_) => {
                    return Err(PlanError::InBatch { what: "USING IDEMPOTENCY KEY" });
                }
                Attribute::ChangesAfter(_) => {
                    return Err(PlanError::InBatch { what: "USING CHANGES AFTER" });
                }
                Attribute::Timestamp(term) => plan.timestamp = Some(timestamp(term, markers)?),
                Attribute::Consistency(..) => {}
            }
        }
        Ok(plan)
    }

    /// Whether the statement has USING TIMESTAMP.
    pub(super) fn has_timestamp(&self) -> bool {
        self.timestamp.is_some()
    }

    /// Whether the statement has USING CONSISTENCY.
    pub(super) fn has_level(&self) -> bool {
        self.level.is_some()
    }

    /// Binds USING TIMESTAMP. Returns `None` if the clause is absent or its value is unset.
    pub(super) fn own_timestamp_us(
        &self,
        values: &BoundValues<'_>,
    ) -> Result<Option<i64>, PlanError> {
        Ok(self.timestamp.as_ref().map(|it| it.bind_bigint(values)).transpose()?.flatten())
    }

    /// Rejects a bound timestamp for a write to a table that timestamps do not order.
    pub(super) fn refuse_timestamp(
        &self,
        table: &Table,
        values: &BoundValues<'_>,
    ) -> Result<(), PlanError> {
        if table.conflict != Conflict::Lww && self.own_timestamp_us(values)?.is_some() {
            return Err(PlanError::Timestamp { table: table.full_name() });
        }
        Ok(())
    }

    /// Returns the write timestamp for an LWW table: the statement's, or else the client's, or else
    /// the server's clock.
    ///
    /// # Errors
    /// Returns [`PlanError::TimestampBounds`] or [`PlanError::Future`] for an invalid timestamp.
    pub(super) fn timestamp_us(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<i64, PlanError> {
        let given = self.own_timestamp_us(values)?.or(request.client_timestamp_us);
        let Some(timestamp) = given else { return Ok(request.write_time_us) };
        if timestamp == i64::MIN {
            return Err(PlanError::TimestampBounds { timestamp });
        }
        let ahead_us = timestamp.saturating_sub(request.wall_us);
        if ahead_us > request.limits.future_max_us {
            let ahead_max = Duration::from_micros(request.limits.future_max_us.unsigned_abs());
            let ahead = Duration::from_micros(ahead_us.unsigned_abs());
            return Err(PlanError::Future { timestamp, ahead, ahead_max });
        }
        Ok(timestamp)
    }

    /// Returns the expiry of the written data.
    pub(super) fn expiry(
        &self,
        values: &BoundValues<'_>,
        now_us: i64,
    ) -> Result<Expiry, PlanError> {
        self.expiry.bind(values, now_us)
    }

    /// Returns the client's causal context for the row, or `None` without USING CONTEXT. Null is
    /// the empty context.
    ///
    /// # Errors
    /// Fails if the context is invalid or expired. It also fails if the value is unset, because a
    /// statement with USING CONTEXT must not silently run without one.
    pub(super) fn causal_context(
        &self,
        values: &BoundValues<'_>,
        row: &RowKey,
        request: &BindContext<'_>,
    ) -> Result<Option<CausalContext>, PlanError> {
        let Some(context) = &self.context else { return Ok(None) };
        let sealed = match context.bind(values)? {
            Bound::Value(sealed) => sealed,
            Bound::Null => return Ok(Some(CausalContext::default())),
            Bound::Unset => return Err(PlanError::Unset { name: context.name().to_owned() }),
        };
        let (of_row, of_static) = pair::split(&sealed);
        if !row.is_static() {
            return open_context(of_row, row, request).map(Some);
        }
        match open_context(of_static.unwrap_or(&sealed), row, request) {
            // No read of a regular row can resolve static siblings. The error names one that can.
            Ok(seen) if of_static.is_some() && !seen.spared.is_empty() => {
                Err(StaticError::Context.into())
            }
            Err(PlanError::BadContext { source: SealError::Forged }) => {
                Err(StaticError::Context.into())
            }
            seen => seen.map(Some),
        }
    }

    /// Returns the vector of [`Self::causal_context`]. A read or a merge table needs no more.
    pub(super) fn context(
        &self,
        values: &BoundValues<'_>,
        row: &RowKey,
        request: &BindContext<'_>,
    ) -> Result<Option<VersionVector>, PlanError> {
        Ok(self.causal_context(values, row, request)?.map(|context| context.vector))
    }

    /// Returns the static row's part of the client's causal context, or `None` if it has no such
    /// part.
    pub(super) fn context_beside(
        &self,
        values: &BoundValues<'_>,
        static_row: &RowKey,
        request: &BindContext<'_>,
    ) -> Result<Option<CausalContext>, PlanError> {
        let Some(context) = &self.context else { return Ok(None) };
        let Bound::Value(sealed) = context.bind(values)? else {
            return Ok(Some(CausalContext::default()));
        };
        let of_static = pair::split(&sealed).1;
        of_static.map(|sealed| open_context(sealed, static_row, request)).transpose()
    }

    /// Returns the consistency level of a read. `LOCAL_SERIAL` means SERIAL, or two data centers
    /// could grant the same lock.
    pub(super) fn read_level(&self, request: Consistency) -> Result<Consistency, PlanError> {
        match self.level.unwrap_or(request) {
            Consistency::Any => Err(PlanError::ReadAtAny),
            Consistency::LocalSerial => Ok(Consistency::Serial),
            level => Ok(level),
        }
    }

    /// Returns the consistency level of a write.
    pub(super) fn write_level(&self, request: Consistency) -> Result<Consistency, PlanError> {
        not_serial(self.level.unwrap_or(request))
    }
}

/// Verifies and decodes the causal context of a row.
fn open_context(
    sealed: &[u8],
    row: &RowKey,
    request: &BindContext<'_>,
) -> Result<CausalContext, PlanError> {
    let opened = opener(request).open(Purpose::Context, row.as_bytes(), sealed);
    let content = opened.map_err(|error| match error {
        SealError::Expired => PlanError::ExpiredContext,
        source => PlanError::BadContext { source },
    })?;
    let seen = CausalContext::decode(content);
    seen.map_err(|_| PlanError::BadContext { source: SealError::Forged })
}

/// Returns the verifier for the sealed values of this request.
pub(super) fn opener<'a>(request: &BindContext<'a>) -> Opener<'a> {
    Opener {
        secrets: &request.snapshot.value.secrets,
        now_us: request.wall_us,
        age_max_us: request.limits.sealed_age_max_us,
    }
}

fn timestamp(term: &Term, markers: &mut Markers) -> Result<Expression, PlanError> {
    markers.expression(term, "[timestamp]", &CqlType::Bigint)
}

/// Rejects SERIAL and `LOCAL_SERIAL`.
pub(super) fn not_serial(level: Consistency) -> Result<Consistency, PlanError> {
    if level.is_serial() { Err(PlanError::SerialLevel { level }) } else { Ok(level) }
}
