//! Reads the rows of one side, by token range or by key.
//!
//! A page grows to about [`PAGE_BYTES`], and shrinks after a timeout.

use std::cell::Cell as Shared;
use std::num::NonZeroU16;

use bytes::Bytes;
use driver::{ExecuteError, Prepared, Request, ServerErrorKind, Session};
use shell::common::clock::wall_us;
use shell::common::ranges::TokenRange;
use shell::common::table::{Scope, Table, list, quoted, seeing};
use types::{Consistency, CqlType, Value};

use super::RETRIES;
use super::error::ImportError;
use super::layout::{Field, Layout};
use super::row::{Cell, Expiry, Losses, Row, Stamp, Version};

/// The memory that the rows of a page should take.
const PAGE_BYTES: usize = 4 << 20;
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
    layout: &'a Layout,
    by_range: Prepared,
    by_key: Prepared,
    /// For each field, whether its write time and TTL are selected.
    is_timed: Vec<bool>,
    page_rows: Shared<u16>,
    page_rows_max: u16,
}

/// Some rows of a token range.
pub(super) struct Page {
    pub(super) rows: Vec<Row>,
    /// The paging state of the next page, unless this is the last.
    pub(super) next: Option<Vec<u8>>,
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

    fn failure(self, error: ExecuteError) -> ImportError {
        if self.is_source { ImportError::Source(error) } else { ImportError::Target(error) }
    }

    fn table(self, layout: &Layout) -> &Table {
        if self.is_source { &layout.source } else { &layout.target }
    }

    /// Whether `ttl()` accepts a column. Cassandra before version 5 and ScyllaDB refuse it and
    /// `writetime()` for collections.
    async fn reports_times(self, layout: &Layout, field: &Field) -> Result<bool, ImportError> {
        let table = self.table(layout);
        if table.counters.contains(&field.name) {
            return Ok(false);
        } else if !self.is_source || field.kind.native().is_some() {
            return Ok(true);
        }
        let probe = format!("SELECT ttl({}) FROM {}", quoted(&field.name), table.path());
        match self.prepare(&probe).await {
            Err(ImportError::Source(error)) if is_invalid(&error) => Ok(false),
            prepared => prepared.map(|_| true),
        }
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
        for field in &layout.fields {
            let name = quoted(&field.name);
            let has_times = endpoint.reports_times(layout, field).await?;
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
        Ok(Self {
            endpoint,
            layout,
            by_range: endpoint.prepare(&by_range).await?,
            by_key: endpoint.prepare(&by_key).await?,
            is_timed,
            page_rows: Shared::new(FIRST_PAGE_ROWS.min(page_rows_max)),
            page_rows_max,
        })
    }

    /// Lists the columns whose write times and TTLs this side cannot report, if there are any.
    pub(super) fn untimed_columns(&self) -> Option<String> {
        let fields = self.layout.fields.iter().zip(&self.is_timed);
        let untimed = fields.filter(|(field, is_timed)| !**is_timed && !field.is_counter);
        let names: Vec<_> = untimed.map(|(field, _)| field.name.as_str()).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Reads the page of a range that begins at a paging state, or its first page.
    pub(super) async fn page(
        &self,
        range: TokenRange,
        start: Option<&[u8]>,
    ) -> Result<Page, ImportError> {
        let request = self.range_request(range)?.at(self.endpoint.level);
        let mut attempts = RETRIES.begin();
        loop {
            let size = NonZeroU16::new(self.page_rows.get()).unwrap_or(NonZeroU16::MIN);
            let mut pages = self.endpoint.session.pages(request.clone().page_rows(size));
            start.inspect(|state| pages.resume_at(state));
            let read_us = wall_us();
            match pages.next().await {
                Ok(answer) => {
                    let found = answer.map(|it| it.rows).unwrap_or_default();
                    let rows = self.parse(&found, read_us)?;
                    self.resize(&rows, found.len());
                    return Ok(Page { rows, next: pages.paging_state().map(<[u8]>::to_vec) });
                }
                Err(error) if attempts.again(&error).await => {
                    self.page_rows.set(self.page_rows.get().min(size.get().div_ceil(PAGE_FACTOR)));
                }
                Err(error) => return Err(self.endpoint.failure(error)),
            }
        }
    }

    /// Whether this side has nothing in a token range.
    pub(super) async fn is_empty(
        &self,
        range: TokenRange,
        level: Consistency,
    ) -> Result<bool, ImportError> {
        let request = self.range_request(range)?.at(level).page_rows(NonZeroU16::MIN);
        let first_page = || async {
            let mut pages = self.endpoint.session.pages(request.clone());
            Ok(pages.next().await?.is_none_or(|it| it.rows.is_empty()) && !pages.has_more())
        };
        RETRIES.of(first_page).await.map_err(|error| self.endpoint.failure(error))
    }

    /// Reads one row.
    pub(super) async fn row(&self, key: &[Bytes]) -> Result<Option<Row>, ImportError> {
        match self.row_at(key, self.endpoint.level).await {
            // Starling refuses a few keys that Cassandra accepts, and so has no such row.
            Err(ImportError::Target(error)) if is_invalid(&error) => Ok(None),
            found => found,
        }
    }

    /// Reads one row at another consistency level. An invalid key is an error.
    pub(super) async fn row_at(
        &self,
        key: &[Bytes],
        level: Consistency,
    ) -> Result<Option<Row>, ImportError> {
        let request = self.by_key.bind_raw(key.iter().cloned().map(Some).collect())?;
        let request = request.at(level).idempotent();
        let read = || async {
            let read_us = wall_us();
            Ok((self.endpoint.session.execute(request.clone()).await?, read_us))
        };
        let (answer, read_us) = RETRIES.of(read).await.map_err(|it| self.endpoint.failure(it))?;
        Ok(self.parse(&answer.rows, read_us)?.pop())
    }

    fn range_request(&self, range: TokenRange) -> Result<Request, ImportError> {
        let bounds = [range.after, range.last].map(|token| Some(Value::Bigint(token)));
        Ok(self.by_range.bind(&bounds)?.idempotent())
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
        for result in results {
            let key: Option<Vec<_>> = (1..=key_len).map(|at| result.raw(at).cloned()).collect();
            // A partition with only static columns is returned without clustering columns.
            let Some(key) = key else { continue };
            let (version, end) = self.version(result, 1 + key_len, read_us).map_err(malformed)?;
            // With `context()`, a row that does not exist is returned with no siblings.
            let is_absent = result.raw(end + 1).is_some_and(|count| count[..] == [0; 4]);
            let is_static = self.layout.scope == Scope::Statics;
            if is_absent || (is_static && version.iter().all(Option::is_none)) {
                continue;
            }
            match rows.last_mut() {
                Some(row) if row.key == key => row.versions.push(version),
                _ => rows.push(Row {
                    token: result
                        .raw(0)
                        .and_then(|it| number(it))
                        .ok_or_else(|| malformed("a key"))?,
                    key,
                    versions: vec![version],
                    context: result.raw(end).cloned(),
                    read_us,
                    losses: Losses::default(),
                }),
            }
        }
        if self.endpoint.is_source {
            for row in &mut rows {
                row.fit(self.layout);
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
        guess_stamps(&mut version);
        Ok((version, at))
    }
}

/// Whether a node has refused a statement or its values.
pub(super) fn is_invalid(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error) if error.kind == ServerErrorKind::Invalid)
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

fn number(bytes: &[u8]) -> Option<i64> {
    bytes.try_into().ok().map(i64::from_be_bytes)
}

/// Gives the cells without a reported stamp the oldest time and the latest expiry of the others.
/// They then lose to every later write, and do not expire before the rest of the row.
fn guess_stamps(version: &mut Version) {
    if version.iter().flatten().any(|cell| cell.is_guessed) {
        let known = version.iter().flatten().filter(|cell| !cell.is_guessed);
        let guess = Stamp::spanning(known.map(|cell| cell.stamp));
        version.iter_mut().flatten().filter(|it| it.is_guessed).for_each(|it| it.stamp = guess);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreported_stamp_is_the_oldest_time_and_the_latest_expiry_of_the_row() {
        let cell = |time_us, expiry, is_guessed| {
            let stamp = Stamp { time_us, expiry };
            Some(Cell { value: Bytes::new(), stamp, elements: Vec::new(), is_guessed })
        };
        let unreported = || cell(0, Expiry::TableDefault, true);
        let guess = |mut version: Version| {
            guess_stamps(&mut version);
            version[0].as_ref().map(|cell| cell.stamp)
        };
        let known = [cell(5, Expiry::AtUs(10), false), None, cell(7, Expiry::AtUs(20), false)];
        let wanted = Stamp { time_us: 5, expiry: Expiry::AtUs(20) };
        assert_eq!(guess([&[unreported()], &known[..]].concat()), Some(wanted));
        assert_eq!(guess(vec![unreported(), None]), Some(Stamp::UNKNOWN));
    }

    #[test]
    fn a_ttl_of_zero_is_about_to_expire() {
        assert_eq!(stamp((None, Some(&[0; 4])), 9).unwrap().expiry, Expiry::AtUs(9));
    }
}
