//! The attributes after USING: time to live, timestamp, context, level.
//!
//! A context is opened for the one row that the statement is about, so that none of another row,
//! table or cluster gets further. Callers: INSERT, UPDATE, DELETE and SELECT. Pure.

use std::time::Duration;

use repair::version::{Expiry, VersionVector};
use schema::{Conflict, RowKey, Table};
use sql::{Attribute, Term, Using};
use types::{Consistency, CqlType};

use super::bind::{Bound, BoundValues, Expression, Markers};
use super::context::BindContext;
use super::error::{PlanError, StaticError};
use super::seal::{Opener, Purpose, SealError, pair};

/// Twenty years, in seconds: the longest time to live.
pub(super) const TTL_MAX: i32 = 630_720_000;
const US_PER_SECOND: i64 = 1_000_000;

/// What a statement does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    /// Reads.
    Select,
    /// Writes a whole row.
    Insert,
    /// Writes some columns.
    Update,
    /// Removes.
    Delete,
}

impl Verb {
    fn name(self) -> &'static str {
        match self {
            Self::Select => "SELECT",
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        }
    }

    fn sets_columns(self) -> bool {
        matches!(self, Self::Insert | Self::Update)
    }
}

/// The attributes of a statement, before its values are known.
#[derive(Debug, Clone, Default)]
pub(super) struct UsingPlan {
    ttl: Option<Expression>,
    /// That of the table, in seconds; 0: none.
    default_ttl: i32,
    timestamp: Option<Expression>,
    context: Option<Expression>,
    level: Option<Consistency>,
}

impl UsingPlan {
    /// The attributes of a statement on `table`.
    pub(super) fn new(
        using: &Using,
        table: &Table,
        verb: Verb,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let mut plan = Self { level: using.consistency(), ..Self::default() };
        if verb.sets_columns() {
            plan.default_ttl = i32::try_from(table.default_ttl).unwrap_or(TTL_MAX).min(TTL_MAX);
        }
        for attribute in &using.attributes {
            match attribute {
                Attribute::Ttl(_) if !verb.sets_columns() => {
                    return Err(PlanError::Attribute { attribute: "TTL", verb: verb.name() });
                }
                Attribute::Ttl(term) => {
                    plan.ttl = Some(markers.expression(term, "[ttl]", &CqlType::Int)?);
                }
                Attribute::Timestamp(_) if verb == Verb::Select => {
                    return Err(PlanError::Attribute { attribute: "TIMESTAMP", verb: verb.name() });
                }
                Attribute::Timestamp(_) if table.conflict == Conflict::Siblings => {
                    return Err(PlanError::Timestamp { table: table.full_name() });
                }
                Attribute::Timestamp(term) => plan.timestamp = Some(timestamp(term, markers)?),
                Attribute::Context(_) if table.conflict == Conflict::Lww => {
                    return Err(PlanError::no_siblings("USING CONTEXT", table));
                }
                Attribute::Context(term) => {
                    plan.context = Some(markers.expression(term, "[context]", &CqlType::Blob)?);
                }
                Attribute::Consistency(..) => {}
            }
        }
        Ok(plan)
    }

    /// Whether there is a context.
    pub(super) fn has_context(&self) -> bool {
        self.context.is_some()
    }

    /// The attributes of a BATCH.
    pub(super) fn of_batch(using: &Using, markers: &mut Markers) -> Result<Self, PlanError> {
        let mut plan = Self { level: using.consistency(), ..Self::default() };
        for attribute in &using.attributes {
            match attribute {
                Attribute::Ttl(_) => return Err(PlanError::BatchTtl),
                Attribute::Context(_) => return Err(PlanError::BatchContext),
                Attribute::Timestamp(term) => plan.timestamp = Some(timestamp(term, markers)?),
                Attribute::Consistency(..) => {}
            }
        }
        Ok(plan)
    }

    /// Whether there is a timestamp.
    pub(super) fn has_timestamp(&self) -> bool {
        self.timestamp.is_some()
    }

    /// Whether there is a level.
    pub(super) fn has_level(&self) -> bool {
        self.level.is_some()
    }

    /// The timestamp after USING; none without one, or where it is not set.
    pub(super) fn own_timestamp_us(
        &self,
        values: &BoundValues<'_>,
    ) -> Result<Option<i64>, PlanError> {
        Ok(self.timestamp.as_ref().map(|it| it.bind_bigint(values)).transpose()?.flatten())
    }

    /// The timestamp of what is written into a table of last-write-wins: the statement's, else the
    /// client's, else the time of the server's clock.
    ///
    /// # Errors
    /// [`PlanError::TimestampBounds`] and [`PlanError::Future`].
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

    /// When what the statement writes ends: by its own time to live, of which 0 and null are none, else by the
    /// table's.
    pub(super) fn expiry(
        &self,
        values: &BoundValues<'_>,
        now_us: i64,
    ) -> Result<Expiry, PlanError> {
        let ttl = match &self.ttl {
            Some(ttl) if ttl.bind(values)? != Bound::Unset => {
                ttl.bind_int_or_null(values)?.unwrap_or(0)
            }
            _ => self.default_ttl,
        };
        match ttl {
            0 => Ok(Expiry::Never),
            ttl if ttl < 0 => Err(PlanError::TtlNegative { ttl }),
            ttl if ttl > TTL_MAX => Err(PlanError::TtlTooLarge { ttl, max: TTL_MAX }),
            ttl => Ok(Expiry::At(now_us.saturating_add(i64::from(ttl) * US_PER_SECOND))),
        }
    }

    /// What the client has seen of the row; none without the clause. Null is the context of one who has seen
    /// nothing of it.
    ///
    /// # Errors
    /// Also for a context that is not set: a statement that asks for one must not turn into a statement
    /// without one.
    pub(super) fn context(
        &self,
        values: &BoundValues<'_>,
        row: &RowKey,
        request: &BindContext<'_>,
    ) -> Result<Option<VersionVector>, PlanError> {
        let Some(context) = &self.context else { return Ok(None) };
        let sealed = match context.bind(values)? {
            Bound::Value(sealed) => sealed,
            Bound::Null => return Ok(Some(VersionVector::default())),
            Bound::Unset => return Err(PlanError::Unset { name: context.name().to_owned() }),
        };
        let (of_row, of_static) = pair::split(&sealed);
        if !row.is_static() {
            return open_context(of_row, row, request).map(Some);
        }
        let seen = open_context(of_static.unwrap_or(&sealed), row, request);
        seen.map(Some).map_err(|error| match error {
            PlanError::BadContext { source: SealError::Forged } => StaticError::Context.into(),
            other => other,
        })
    }

    /// What the client has seen of the static columns that were shown beside its row; none where the
    /// context says nothing of them.
    pub(super) fn context_beside(
        &self,
        values: &BoundValues<'_>,
        static_row: &RowKey,
        request: &BindContext<'_>,
    ) -> Result<Option<VersionVector>, PlanError> {
        let Some(context) = &self.context else { return Ok(None) };
        let Bound::Value(sealed) = context.bind(values)? else {
            return Ok(Some(VersionVector::default()));
        };
        let of_static = pair::split(&sealed).1;
        of_static.map(|sealed| open_context(sealed, static_row, request)).transpose()
    }

    /// The level of a read.
    pub(super) fn read_level(&self, request: Consistency) -> Result<Consistency, PlanError> {
        match self.level.unwrap_or(request) {
            Consistency::Any => Err(PlanError::ReadAtAny),
            level => not_serial(level),
        }
    }

    /// The level of a write.
    pub(super) fn write_level(&self, request: Consistency) -> Result<Consistency, PlanError> {
        not_serial(self.level.unwrap_or(request))
    }
}

/// What a client has seen of a row.
fn open_context(
    sealed: &[u8],
    row: &RowKey,
    request: &BindContext<'_>,
) -> Result<VersionVector, PlanError> {
    let opened = opener(request).open(Purpose::Context, row.as_bytes(), sealed);
    let content = opened.map_err(|error| match error {
        SealError::Expired => PlanError::ExpiredContext,
        source => PlanError::BadContext { source },
    })?;
    let seen = VersionVector::decode(content);
    seen.map_err(|_| PlanError::BadContext { source: SealError::Forged })
}

/// Who opens what the client of this request sent.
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

fn not_serial(level: Consistency) -> Result<Consistency, PlanError> {
    if level.is_serial() { Err(PlanError::SerialLevel { level }) } else { Ok(level) }
}
