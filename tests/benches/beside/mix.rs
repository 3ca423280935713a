//! The statements of everyday applications, on LWW tables and then on merge tables.
//!
//! Each mode has new clusters. The workloads take short turns, so that each one meets the flushes
//! and compactions that the others cause.

use std::env;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{TestRng, wait};

use super::cassandra::Cassandra;
use super::lockstep::{self, Draw, Request, Side, Workload, bigint};
use super::points::{self, BATCH_ROWS};
use super::{Programs, builder};

/// The default of `MIX_S`: the measured time of all workloads in both modes.
const TIME: Duration = Duration::from_secs(140);

/// The longest turn of a workload.
pub(super) const TURN_MAX: Duration = Duration::from_millis(2_500);

const MODES: [&str; 2] = ["lww", "merge"];

pub(super) const NAMES: &str = "names (k bigint PRIMARY KEY, v text)";
pub(super) const INSERT_NAME: &str = "INSERT INTO $.names (k, v) VALUES (?, ?)";

const TABLES: [&str; 6] = [
    "users (k bigint PRIMARY KEY, f0 text, f1 text, f2 text, f3 text, f4 text, f5 text, f6 text, \
     f7 text, f8 text, f9 text)",
    "tags (k bigint PRIMARY KEY, m map<bigint, text>)",
    "files (k bigint PRIMARY KEY, v blob)",
    "hits (k bigint PRIMARY KEY, n counter)",
    NAMES,
    points::TABLE,
];

const USERS: usize = 20_000;
const FILES: usize = 300;
const MAPS: usize = 200;
const MAP_ENTRIES: usize = 100;

/// The series that are read, and the points of each.
const SENSORS: usize = 100;
const SENSOR_POINTS: usize = 1_000;

/// The further series to which batches are appended.
const GROWING_SENSORS: usize = 1_000;

/// The windows of requests with one small row, with many rows, and with 100 kB.
pub(super) const SMALL: usize = 96;
pub(super) const MANY: usize = 24;
const LARGE: usize = 12;

pub(super) const CONDITIONAL: Workload = Workload::new("insert if not exists", SMALL, |draw| {
    Request::Prepared(format!("{INSERT_NAME} IF NOT EXISTS"), new_name(draw))
});

pub(super) const WORKLOADS: [Workload; 14] = [
    Workload::new("insert 10 columns", SMALL, |draw| user(new_key(draw), draw)),
    Workload::new("update 1 of 10 columns", SMALL, |draw| {
        let update = format!("UPDATE $.users SET f{} = ? WHERE k = ?", draw.number % 10);
        Request::prepared(&update, [text(draw, 100).into(), draw.key(USERS)])
    }),
    Workload::new("read 10 columns", SMALL, |draw| {
        Request::prepared("SELECT * FROM $.users WHERE k = ?", [draw.key(USERS)])
    }),
    Workload::new("read 20 keys with IN", MANY, |draw| {
        let select = format!("SELECT k, f0 FROM $.users WHERE k IN (?{})", ", ?".repeat(19));
        Request::Prepared(select, (0..20).map(|_| draw.key(USERS)).collect())
    }),
    Workload::new("unprepared insert", SMALL, |draw| {
        let row = format!("{}, '{}'", new_key(draw), text(draw, 100));
        Request::Unprepared(format!("INSERT INTO $.names (k, v) VALUES ({row})"))
    }),
    Workload::new("unprepared read", SMALL, |draw| {
        let key = draw.random.below(USERS);
        Request::Unprepared(format!("SELECT f0, f1 FROM $.users WHERE k = {key}"))
    }),
    Workload::new("batch of 50 points", MANY, |draw| {
        let sensor = SENSORS + draw.random.below(GROWING_SENSORS);
        points::batch(draw, sensor, draw.number * BATCH_ROWS)
    }),
    Workload::new("slice of 500 points", MANY, |draw| points::slice(draw, SENSORS, SENSOR_POINTS)),
    Workload::new("logged batch of 3", SMALL, |draw| {
        let rows = (0..3).map(|_| new_name(draw)).collect();
        Request::Batch { is_logged: true, statement: INSERT_NAME, rows }
    }),
    Workload::new("put into a map of 100", SMALL, |draw| {
        tag(draw.random.below(MAPS * MAP_ENTRIES), draw)
    }),
    Workload::new("increment", SMALL, |draw| {
        Request::prepared("UPDATE $.hits SET n = n + 1 WHERE k = ?", [draw.key(USERS)])
    }),
    CONDITIONAL,
    Workload::new("write 100 kB", LARGE, |draw| file(draw.random.below(FILES), draw)),
    Workload::new("read 100 kB", LARGE, |draw| {
        Request::prepared("SELECT v FROM $.files WHERE k = ?", [draw.key(FILES)])
    }),
];

/// What fills the tables, and with how many requests.
const FILLS: [(Workload, usize); 4] = [
    (Workload::new("users", SMALL, |draw| user(draw.number, draw)), USERS),
    (Workload::new("tags", SMALL, |draw| tag(draw.number, draw)), MAPS * MAP_ENTRIES),
    (Workload::new("files", LARGE, |draw| file(draw.number, draw)), FILES),
    (
        Workload::new("points", MANY, |draw| points::next_batch(draw, SENSORS)),
        SENSORS * SENSOR_POINTS / BATCH_ROWS,
    ),
];

/// Prints a table for each mode. Returns the workloads that are slower than on the baseline.
pub(super) fn compare(programs: &Programs, cassandra: Option<&Cassandra>) -> Result<Vec<String>> {
    let only = env::var("MIX_ONLY").unwrap_or_default();
    let workloads: Vec<_> =
        WORKLOADS.into_iter().filter(|workload| workload.name.contains(&only)).collect();
    ensure!(!workloads.is_empty(), "MIX_ONLY={only} is part of no workload's name");
    let turns = u32::try_from(MODES.len() * workloads.len())?;
    let time_of_each = wait::duration_of("MIX_S", TIME)? / turns;
    let passes = u32::try_from(time_of_each.as_millis().div_ceil(TURN_MAX.as_millis()))?.max(1);
    let mut slower = Vec::new();
    for mode in MODES {
        let mut sides = Side::start(programs, builder)?;
        sides.extend(cassandra.map(Side::cassandra).transpose()?);
        set_up(&mut sides, mode)?;
        let title = format!("{mode} tables");
        let turn = time_of_each / passes;
        slower.extend(lockstep::compare(&title, &mut sides, &workloads, passes, turn)?);
        sides.into_iter().try_for_each(Side::finish)?;
    }
    Ok(slower)
}

/// Creates and fills the tables.
pub(super) fn set_up(sides: &mut [Side], mode: &str) -> Result<()> {
    sides.iter_mut().try_for_each(|side| side.define(mode, &TABLES))?;
    FILLS.iter().try_for_each(|(workload, count)| lockstep::fill(sides, workload, 0..*count))
}

/// Returns random hexadecimal digits, which compress to half their size.
pub(super) fn text(draw: &mut Draw, len: usize) -> &'static str {
    static DIGITS: LazyLock<String> = LazyLock::new(|| hex::encode(TestRng::of(1).bytes(1 << 20)));
    &DIGITS[draw.random.below(DIGITS.len() - len)..][..len]
}

/// Returns a key that no row has yet.
fn new_key(draw: &mut Draw) -> usize {
    USERS + draw.random.below(1 << 60)
}

fn new_name(draw: &mut Draw) -> Vec<Vec<u8>> {
    vec![bigint(new_key(draw)), text(draw, 100).into()]
}

fn user(key: usize, draw: &mut Draw) -> Request {
    let insert = "INSERT INTO $.users (k, f0, f1, f2, f3, f4, f5, f6, f7, f8, f9) \
                  VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
    let mut values = vec![bigint(key)];
    values.extend((0..10).map(|_| Vec::from(text(draw, 100))));
    Request::prepared(insert, values)
}

/// Sets one of the entries of all maps.
fn tag(entry: usize, draw: &mut Draw) -> Request {
    let values = [bigint(entry / MAPS), text(draw, 30).into(), bigint(entry % MAPS)];
    Request::prepared("UPDATE $.tags SET m[?] = ? WHERE k = ?", values)
}

fn file(key: usize, draw: &mut Draw) -> Request {
    let values = [bigint(key), text(draw, 100_000).into()];
    Request::prepared("INSERT INTO $.files (k, v) VALUES (?, ?)", values)
}
