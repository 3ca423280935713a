//! Reads the rows of one side, by token range or by key.
//!
//! A request grows to about [`PAGE_BYTES`], and shrinks after a failure.

use std::cell::Cell as Shared;
use std::num::NonZeroU16;

use bytes::Bytes;
use driver::{ExecuteError, Prepared, Request, ServerErrorKind, Session};
use shell::common::clock::wall_us;
use shell::common::ranges::TokenRange;
use shell::common::table::{Role, Scope, Table, list, quoted, seeing};
use types::{Consistency, CqlType, Value};

use super::RETRIES;
use super::error::ImportError;
use super::layout::{Layout, Purpose};
use super::row::{Cell, Expiry, Losses, Row, Stamp, Version};
use super::wide_partitions::{PARTITION_ROWS_MAX, are_wide, first_incomplete};

/// The memory that the rows of a page should take.
pub(super) const PAGE_BYTES: usize = 4 << 20;
/// The size of the first page, when the size of the rows is unknown.
const FIRST_PAGE_ROWS: u16 = 16;
/// The factor by which a page grows or shrinks in one step.
const PAGE_FACTOR: u16 = 4;

/// The source cluster or the target cluster.
#[derive(Debug, Clone, Copy)]
pub(super) struct Endpoint<'a> {
    pub(super) session: &'a Session,
    /// The consistency level of reads.
    pub(super) level: Consistency,
    is_source: bool,
}

/// Reads the columns of a layout from one side.
pub(super) struct Reader<'a> {
    pub(super) endpoint: Endpoint<'a>,
    pub(super) layout: &'a Layout,
    by_range: Prepared,
    /// Like `by_range` with a limit for each CQL partition, if this side needs and accepts that.
    by_partitions: Option<Prepared>,
    /// Whether the recent CQL partitions were too wide for that limit.
    is_wide: Shared<bool>,
    /// The most rows that `by_range` may ask for.
    range_rows_max: u16,
    by_key: Prepared,
    /// For each field, whether its write time and TTL are selected.
    is_timed: Vec<bool>,
    /// Whether `expiry()` and the node's clock follow the key.
    has_expiry: bool,
    page_rows: Shared<u16>,
    page_rows_max: u16,
}

/// The response to one request for a token range.
pub(super) struct RangeResponse {
    pub(super) rows: Vec<Row>,
    /// The paging state of the next request, unless this was the last.
    pub(super) paging_state: Option<Vec<u8>>,
    /// The token of each result row.
    pub(super) tokens: Vec<i64>,
    /// Without a paging state, the range is complete up to this token.
    pub(super) end: i64,
}

impl<'a> Endpoint<'a> {
    pub(super) fn source(session: &'a Session, level: Consistency) -> Self {
        Self { session, level, is_source: true }
    }

    pub(super) fn target(session: &'a Session) -> Self {
        Self { session, level: seeing(session.consistency()), is_source: false }
    }

    /// Fails unless the tokens of this side are those of Starling.
    pub(super) async fn require_murmur3(self) -> Result<(), ImportError> {
        let select = Request::from("SELECT partitioner FROM system.local").at(Consistency::One);
        let answer = RETRIES.of(|| self.session.execute(select.clone())).await;
        match answer.map_err(|error| self.failure(error))?.rows.first().map(|row| row.value(0)) {
            Some(Ok(Some(Value::Text(name)))) if !name.ends_with("Murmur3Partitioner") => {
                Err(ImportError::Partitioner { partitioner: name })
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn prepare(self, text: &str) -> Result<Prepared, ImportError> {
        RETRIES.of(|| self.session.prepare(text)).await.map_err(|error| self.failure(error))
    }

    pub(super) fn failure(self, error: ExecuteError) -> ImportError {
        if self.is_source { ImportError::Source(error) } else { ImportError::Target(error) }
    }

    fn table(self, layout: &Layout) -> &Table {
        if self.is_source { &layout.source } else { &layout.target }
    }
}

impl<'a> Reader<'a> {
    pub(super) async fn new(
        endpoint: Endpoint<'a>,
        layout: &'a Layout,
        page_rows_max: u16,
    ) -> Result<Self, ImportError> {
        let table = endpoint.table(layout);
        let (token, mut is_timed) = (table.token(), Vec::new());
        let mut selectors = vec![token.clone(), list(layout.key())];
        // The columns that only the target has can keep its rows alive, so it is not compared.
        let is_comparable = endpoint.is_source || layout.extra_columns().next().is_none();
        let has_expiry =
            layout.planned.reports_expiry && layout.scope == Scope::Rows && is_comparable;
        selectors.extend(has_expiry.then(|| "expiry(), current_timestamp()".to_owned()));
        for field in &layout.fields {
            let name = quoted(&field.name);
            let has_times = if endpoint.is_source { field.is_timed } else { !field.is_counter };
            selectors.push(name.clone());
            selectors.extend(has_times.then(|| format!("ttl({name})")));
            selectors.extend((has_times && layout.is_lww()).then(|| format!("writetime({name})")));
            is_timed.push(has_times);
        }
        if !endpoint.is_source && table.keeps_siblings() {
            selectors.push("context(), sibling_count()".to_owned());
        }
        let select =
            format!("{} {} FROM {}", layout.scope.select(), selectors.join(", "), table.path());
        let by_range = format!("{select} WHERE {token} > ? AND {token} <= ?");
        let by_key = format!("{select} WHERE {}", table.key_relations(layout.scope));
        let is_foreign = endpoint.is_source && layout.planned.source_mode.is_none();
        let needs_limit = is_foreign && layout.key().iter().any(|it| it.role == Role::Clustering);
        // Cassandra accepts this since version 3.6.
        let limited = format!("{by_range} PER PARTITION LIMIT {PARTITION_ROWS_MAX}");
        Ok(Self {
            endpoint,
            layout,
            by_range: endpoint.prepare(&by_range).await?,
            by_partitions: if needs_limit { endpoint.prepare(&limited).await.ok() } else { None },
            is_wide: Shared::new(false),
            range_rows_max: if needs_limit { PARTITION_ROWS_MAX } else { u16::MAX },
            by_key: endpoint.prepare(&by_key).await?,
            is_timed,
            has_expiry,
            page_rows: Shared::new(FIRST_PAGE_ROWS.min(page_rows_max)),
            page_rows_max,
        })
    }

    /// Returns how many rows the next request should ask for.
    pub(super) fn request_rows(&self) -> u16 {
        let is_long = self.by_partitions.is_some() && !self.is_wide.get();
        self.page_rows.get().min(if is_long { u16::MAX } else { self.range_rows_max })
    }

    /// Whether a page with these rows can take those of another request.
    pub(super) fn has_room(&self, rows: &[Row]) -> bool {
        rows.len() + usize::from(self.request_rows()) <= usize::from(self.page_rows_max)
    }

    /// Returns a smaller size after a request for `size` rows has failed.
    pub(super) fn shrink(&self, size: u16) -> u16 {
        self.page_rows.set(self.page_rows.get().min(size.div_ceil(PAGE_FACTOR)));
        self.page_rows.get()
    }

    /// Requests `size` rows of a range, from a paging state or from its start. It does not retry.
    pub(super) async fn fetch(
        &self,
        range: TokenRange,
        start: Option<&[u8]>,
        size: u16,
    ) -> Result<RangeResponse, ImportError> {
        let is_long = start.is_none() && size > self.range_rows_max;
        if let Some(select) = self.by_partitions.as_ref().filter(|_| is_long) {
            let mut found = self.fetch_with(select, range, None, size).await?;
            let has_more = found.paging_state.take().is_some();
            let Some(token) = first_incomplete(&found.tokens, has_more) else { return Ok(found) };
            if found.tokens.first().is_some_and(|first| *first < token) {
                found.rows.retain(|row| row.token < token);
                return Ok(RangeResponse { end: token - 1, ..found });
            }
        }
        self.fetch_with(&self.by_range, range, start, size.min(self.range_rows_max)).await
    }

    async fn fetch_with(
        &self,
        select: &Prepared,
        range: TokenRange,
        start: Option<&[u8]>,
        size: u16,
    ) -> Result<RangeResponse, ImportError> {
        let size = NonZeroU16::new(size).unwrap_or(NonZeroU16::MIN);
        let is_sloppy = range.width() == 1 && self.is_sloppy();
        let level = if is_sloppy { Consistency::All } else { self.endpoint.level };
        let request = range_request(select, range)?.at(level).page_rows(size);
        let (mut pages, read_us) = (self.endpoint.session.pages(request), wall_us());
        start.inspect(|state| pages.resume_at(state));
        let answer = pages.next().await.map_err(|error| self.endpoint.failure(error))?;
        let found = answer.map(|it| it.rows).unwrap_or_default();
        let rows = self.parse(&found, read_us)?;
        self.resize(&rows, found.len());
        let tokens: Vec<_> = found.iter().filter_map(|row| number(row.raw(0)?)).collect();
        self.is_wide.set(are_wide(&tokens).unwrap_or(self.is_wide.get()));
        Ok(RangeResponse {
            rows: rows.into_iter().map(|row| self.fitted(row)).collect(),
            paging_state: pages.paging_state().map(<[u8]>::to_vec),
            tokens,
            end: range.last,
        })
    }

    /// Whether this side has nothing in a token range.
    pub(super) async fn is_empty(
        &self,
        range: TokenRange,
        level: Consistency,
    ) -> Result<bool, ImportError> {
        let request = range_request(&self.by_range, range)?.at(level).page_rows(NonZeroU16::MIN);
        let first_page = || async {
            let mut pages = self.endpoint.session.pages(request.clone());
            Ok(pages.next().await?.is_none_or(|it| it.rows.is_empty()) && !pages.has_more())
        };
        RETRIES.of(first_page).await.map_err(|error| self.endpoint.failure(error))
    }

    /// Reads one row. If the source has several forms of its key, they count as siblings.
    pub(super) async fn row(&self, key: &[Bytes]) -> Result<Option<Row>, ImportError> {
        if !self.endpoint.is_source {
            return match self.row_at(key, self.endpoint.level).await {
                // Starling refuses a few keys that Cassandra accepts, and so has no such row.
                Err(ImportError::Target(error)) if is_invalid(&error) => Ok(None),
                found => found,
            };
        }
        let mut found = Vec::new();
        for key in self.layout.source_keys(key).unwrap_or_else(|| vec![key.to_vec()]) {
            found.extend(self.row_at(&key, self.endpoint.level).await?);
        }
        let join = |one: Row, other: Row| Row {
            versions: [one.versions, other.versions].concat(),
            expiries: [one.expiries, other.expiries].concat(),
            ..one
        };
        Ok(found.into_iter().rev().reduce(join).map(|row| self.fitted(row)))
    }

    /// Reads one row at another consistency level. An invalid key is an error.
    pub(super) async fn row_at(
        &self,
        key: &[Bytes],
        level: Consistency,
    ) -> Result<Option<Row>, ImportError> {
        let request = self.by_key.bind_raw(key.iter().cloned().map(Some).collect())?;
        let mut request = request.at(level).idempotent();
        let (mut attempts, mut is_sloppy) = (RETRIES.begin(), self.is_sloppy());
        loop {
            let read_us = wall_us();
            match self.endpoint.session.execute(request.clone()).await {
                Ok(answer) if is_sloppy && !answer.warnings.is_empty() => {
                    (request, is_sloppy) = (request.at(Consistency::All), false);
                }
                Ok(answer) => return Ok(self.parse(&answer.rows, read_us)?.pop()),
                Err(error) if !has_too_many_tombstones(&error) && attempts.again(&error).await => {}
                Err(error) => return Err(self.endpoint.failure(error)),
            }
        }
    }

    /// Whether stand-ins can answer that a row does not exist. Such a response has a warning, and
    /// cannot occur at `ALL`.
    fn is_sloppy(&self) -> bool {
        self.endpoint.is_source && self.layout.planned.has_sloppy_reads
    }

    /// Drops from a row of the source what does not count for the [`Purpose`] of the pass.
    fn fitted(&self, mut row: Row) -> Row {
        if self.endpoint.is_source {
            row.resolve(self.layout);
            if self.layout.purpose != Purpose::Verify {
                row.fit(self.layout);
            }
        }
        row
    }

    /// Adjusts the page size after a page of `count` result rows.
    fn resize(&self, rows: &[Row], count: usize) {
        let (size, bytes) = (self.page_rows.get(), rows.iter().map(Row::bytes).sum::<usize>());
        let fitting = u16::try_from(PAGE_BYTES * count.max(1) / bytes.max(1)).unwrap_or(u16::MAX);
        let seen = u16::try_from(count).unwrap_or(u16::MAX);
        let grown = seen.saturating_mul(PAGE_FACTOR).max(size);
        self.page_rows.set(grown.min(fitting).clamp(1, self.page_rows_max));
    }

    /// Converts result rows. The versions of a row are adjacent, and on one page.
    fn parse(&self, results: &[driver::Row], read_us: i64) -> Result<Vec<Row>, ImportError> {
        let malformed = |what: &str| {
            let why = format!("unexpected token, write time or TTL for {what}");
            self.endpoint.failure(ExecuteError::Malformed { why })
        };
        let key_len = self.layout.key().len();
        let mut rows: Vec<Row> = Vec::with_capacity(results.len());
        let has_statics =
            self.endpoint.table(self.layout).columns.iter().any(|it| it.role == Role::Static);
        let fields_at = 1 + key_len + 2 * usize::from(self.has_expiry);
        for result in results {
            let key: Vec<_> = (1..=key_len).map_while(|at| result.raw(at).cloned()).collect();
            // A partition with only static columns is returned without clustering columns.
            if has_statics && key.len() < key_len {
                continue;
            }
            let (version, end) = self.version(result, fields_at, read_us).map_err(malformed)?;
            // With `context()`, a row that does not exist is returned with no siblings.
            let is_absent = result.raw(end + 1).is_some_and(|count| count[..] == [0; 4]);
            let is_static = self.layout.scope == Scope::Statics;
            if is_absent || (is_static && version.iter().all(Option::is_none)) {
                continue;
            }
            let expiry = self.has_expiry.then(|| row_expiry(result, 1 + key_len, read_us));
            let expiry = expiry.map(|it| it.ok_or_else(|| malformed("a row"))).transpose()?;
            match rows.last_mut() {
                Some(row) if row.key == key => {
                    row.versions.push(version);
                    row.expiries.extend(expiry);
                }
                _ => rows.push(Row {
                    token: result
                        .raw(0)
                        .and_then(|it| number(it))
                        .ok_or_else(|| malformed("a key"))?,
                    key,
                    versions: vec![version],
                    context: result.raw(end).cloned(),
                    read_us,
                    expiries: Vec::from_iter(expiry),
                    forced_us: None,
                    losses: Losses::default(),
                }),
            }
        }
        Ok(rows)
    }

    /// Converts the result columns from index `at` on. Also returns the index after them. The error
    /// is the name of a column.
    fn version(
        &self,
        result: &driver::Row,
        mut at: usize,
        read_us: i64,
    ) -> Result<(Version, usize), &str> {
        let has_times = self.layout.is_lww();
        let mut version = Vec::with_capacity(self.is_timed.len());
        for (field, is_timed) in self.layout.fields.iter().zip(&self.is_timed) {
            let (value, ttl_at) = (result.raw(at), at + 1);
            at += 1 + usize::from(*is_timed) * (1 + usize::from(has_times));
            let Some(value) = value else {
                version.push(None);
                continue;
            };
            let stamp = Stamp::UNKNOWN;
            let mut cell =
                Cell { value: value.clone(), stamp, elements: Vec::new(), is_guessed: true };
            let times = result.raw(ttl_at + 1).filter(|_| has_times).map(|it| &**it);
            if *is_timed && (times.is_some() || !has_times) {
                let ttls = result.raw(ttl_at).map(|it| &**it);
                let is_list = matches!(result.columns()[ttl_at].kind, Some(CqlType::List(_)));
                let set = if is_list { set_element_stamps } else { set_stamp };
                set(&mut cell, &field.kind, (times, ttls), read_us).ok_or(field.name.as_str())?;
                cell.is_guessed = false;
            }
            version.push(Some(cell));
        }
        if version.iter().flatten().any(|cell| cell.is_guessed) {
            let guess = guessed_stamp(&version, self.layout.guesses_ttls());
            version.iter_mut().flatten().filter(|it| it.is_guessed).for_each(|it| it.stamp = guess);
        }
        Ok((version, at))
    }
}

/// Whether a node has refused a statement or its values.
pub(super) fn is_invalid(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error) if error.kind == ServerErrorKind::Invalid)
}

/// Whether a read has failed for a reason that a retry does not remove. Protocol v4 has the reason
/// only in the message.
pub(super) fn has_too_many_tombstones(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error)
        if matches!(error.kind, ServerErrorKind::ReadFailure { .. })
            && error.message.to_lowercase().contains("tombstones"))
}

fn range_request(select: &Prepared, range: TokenRange) -> Result<Request, ImportError> {
    let bounds = [range.after, range.last].map(|token| Some(Value::Bigint(token)));
    Ok(select.bind(&bounds)?.idempotent())
}

/// The results of `writetime()` and `ttl()`.
type Times<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

fn set_stamp(cell: &mut Cell, _: &CqlType, times: Times<'_>, read_us: i64) -> Option<()> {
    cell.stamp = stamp(times, read_us)?;
    Some(())
}

/// Sets the stamps of a cell from lists. These have an item for each element, or for each field of
/// a user-defined type, even if that field is null.
fn set_element_stamps(
    cell: &mut Cell,
    kind: &CqlType,
    (times, ttls): Times<'_>,
    read_us: i64,
) -> Option<()> {
    let (mut times, mut ttls) = (items(times)?.into_iter(), items(ttls)?.into_iter());
    let is_present: Vec<bool> = if let CqlType::User(_) = kind {
        types::tuple::fields(kind, &cell.value).map(|it| matches!(it, Ok((_, Some(_))))).collect()
    } else {
        let count = usize::try_from(i32::from_be_bytes(*cell.value.first_chunk()?)).ok()?;
        [times.len(), ttls.len()].iter().all(|len| [0, count].contains(len)).then_some(())?;
        vec![true; count.min(cell.value.len())]
    };
    let mut stamps = Vec::with_capacity(is_present.len());
    for is_present in is_present {
        let stamp = stamp((times.next().flatten(), ttls.next().flatten()), read_us)?;
        stamps.extend(is_present.then_some(stamp));
    }
    cell.stamp = Stamp::spanning(stamps.iter().copied());
    if stamps.iter().any(|it| *it != cell.stamp) {
        cell.elements = stamps;
    }
    Some(())
}

/// Splits a list whose items may be null.
fn items(list: Option<&[u8]>) -> Option<Vec<Option<&[u8]>>> {
    let Some(list) = list else { return Some(Vec::new()) };
    // The type only selects the layout, which is that of a list for anything but a map.
    let items = types::collection::elements(&CqlType::Blob, list).ok()?;
    items.nullable().collect::<Result<_, _>>().ok()
}

fn stamp((time, ttl): Times<'_>, read_us: i64) -> Option<Stamp> {
    let expiry = match ttl {
        Some(ttl) => {
            let seconds = i64::from(i32::from_be_bytes(ttl.try_into().ok()?));
            Expiry::AtUs(read_us.saturating_add(seconds * 1_000_000))
        }
        None => Expiry::Never,
    };
    Some(Stamp { time_us: time.map_or(Some(0), number)?, expiry })
}

/// Converts the results of `expiry()` and `current_timestamp()` to this machine's clock.
fn row_expiry(result: &driver::Row, at: usize, read_us: i64) -> Option<Expiry> {
    let Some(end_ms) = result.raw(at) else { return Some(Expiry::Never) };
    let remaining_ms = number(end_ms)?.checked_sub(number(result.raw(at + 1)?)?)?;
    Some(Expiry::AtUs(read_us.saturating_add(remaining_ms.saturating_mul(1_000))))
}

fn number(bytes: &[u8]) -> Option<i64> {
    bytes.try_into().ok().map(i64::from_be_bytes)
}

/// Returns the stamp for the data of a row that has no reported one. It has the oldest time of the
/// other cells, so it loses to every later write. It expires only if the user asks for that guess.
fn guessed_stamp(cells: &[Option<Cell>], guesses_ttls: bool) -> Stamp {
    let known = || cells.iter().flatten().filter(|cell| !cell.is_guessed).map(|cell| cell.stamp);
    let longest = known().map(|stamp| stamp.expiry).max().unwrap_or(Expiry::TableDefault);
    Stamp { expiry: if guesses_ttls { longest } else { Expiry::Never }, ..Stamp::spanning(known()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreported_stamp_has_the_oldest_time_of_the_row_and_expires_only_on_request() {
        let cell = |time_us, expiry, is_guessed| {
            let stamp = Stamp { time_us, expiry };
            Some(Cell { value: Bytes::new(), stamp, elements: Vec::new(), is_guessed })
        };
        let row = [
            cell(0, Expiry::Never, true),
            None,
            cell(5, Expiry::AtUs(10), false),
            cell(7, Expiry::AtUs(20), false),
        ];
        assert_eq!(guessed_stamp(&row, false), Stamp { time_us: 5, expiry: Expiry::Never });
        assert_eq!(guessed_stamp(&row, true), Stamp { time_us: 5, expiry: Expiry::AtUs(20) });
        assert_eq!(guessed_stamp(&row[..2], false), Stamp { time_us: 0, expiry: Expiry::Never });
        assert_eq!(guessed_stamp(&row[..2], true).expiry, Expiry::TableDefault);
    }

    #[test]
    fn a_ttl_of_zero_is_about_to_expire() {
        assert_eq!(stamp((None, Some(&[0; 4])), 9).unwrap().expiry, Expiry::AtUs(9));
    }
}
