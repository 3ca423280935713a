//! Tests the result rows of log entries, in all conflict modes.

use std::collections::BTreeMap;

use bytes::Bytes;
use repair::cells::{Expiry, ListEnd, Ranges, Row, WriteStamp, list_path};
use repair::changes::{ChangeId, LogEntry};
use repair::version::{Minter, SafeRule, Siblings, stamp};
use ring::StoreId;
use schema::{ReplicaMutation, RowChange};

use super::{define_logged, progress, stream};
use crate::fixture::{Fixture, NOW_US, changes_of, hex, shown};
use crate::{ChangeStreamError, LocalRows, PlanError};

const HOUR_US: u64 = 3_600_000_000;

/// The logged table `app.x`, and the versioned rows of one replica.
struct Replica {
    fixture: Fixture,
    rows: BTreeMap<Bytes, Siblings>,
    epochs: u64,
}

impl Replica {
    fn new(mode: &str, columns: &str) -> Self {
        Self::with_options(columns, &format!("conflict = '{mode}'"))
    }

    fn with_options(columns: &str, options: &str) -> Self {
        let mut fixture = Fixture::new();
        fixture.define("CREATE TYPE point (x int, y int)");
        let text = format!("CREATE TABLE x ({columns}) WITH {options} AND cdc = true");
        define_logged(&mut fixture, &text);
        Self { fixture, rows: BTreeMap::new(), epochs: 0 }
    }

    /// Executes a write, and returns its log entries.
    fn write(&mut self, text: &str) -> Vec<LogEntry> {
        let writes = changes_of(self.fixture.plan(text)).writes;
        let changes = writes.into_iter().flat_map(|write| write.changes);
        changes.map(|change| self.apply(change)).collect()
    }

    fn apply(&mut self, RowChange { change, reads_first, .. }: RowChange) -> LogEntry {
        let (key, mut write) = match change {
            ReplicaMutation::Cells { key, operand } => return entry(key, operand),
            ReplicaMutation::Versioned { key, write } => (Bytes::from(key), write),
        };
        let local = self.rows.remove(&key);
        if let Some(local) = local.as_ref().filter(|_| reads_first) {
            write.context = local.vector().clone();
        }
        let epochs = || {
            self.epochs += 1;
            self.epochs
        };
        let mut minter = Minter { store: StoreId(1), epochs, rule: SafeRule };
        let row = stamp(local.as_ref(), &write, &mut minter).unwrap().row;
        let logged = entry(key.clone(), row.encode().into());
        self.rows.insert(key, row);
        logged
    }

    fn answer(&self, selections: &str, entries: &[LogEntry]) -> Result<LocalRows, PlanError> {
        let text = format!("SELECT change_kind(), {selections} FROM x USING CHANGES AFTER null");
        stream(self.fixture.plan(&text)).answer(entries, &progress(), false)
    }

    /// Returns the rows of entries, each beginning with its kind.
    fn show(&self, selections: &str, entries: &[LogEntry]) -> Vec<String> {
        let rows = self.answer(selections, entries).unwrap();
        let mut texts = shown(&rows.columns, |out| rows.write(out)).texts();
        assert!(texts.pop().unwrap().starts_with("position | "));
        texts
    }

    fn events(&mut self, selections: &str, write: &str) -> Vec<String> {
        let entries = self.write(write);
        self.show(selections, &entries)
    }
}

fn entry(key: Bytes, value: Bytes) -> LogEntry {
    let (number, id) = (NOW_US.cast_unsigned() + 500, ChangeId::of(false, &key, &value));
    LogEntry { number, id, is_repair: false, is_inherited: false, key, value }
}

#[test]
fn a_change_of_a_siblings_table_has_one_row_for_each_sibling() {
    let mut replica = Replica::new("siblings", "k int PRIMARY KEY, v text");
    replica.write("INSERT INTO x (k, v) VALUES (1, 'a')");
    let both = replica.write("INSERT INTO x (k, v) VALUES (1, 'b')");
    let mut rows = replica.show("k, v, sibling_count()", &both);
    rows.sort();
    assert_eq!(rows, ["upsert | 1 | a | 2", "upsert | 1 | b | 2"]);
    let same = format!("upsert | 0x{} | false | null", hex(&both[0].id.0));
    let selections = "change_id(), change_is_repair(), change_position()";
    assert_eq!(replica.show(selections, &both), [same.clone(), same]);
    assert_eq!(replica.events("k, v", "DELETE FROM x WHERE k = 1"), ["delete | 1 | null"]);
}

#[test]
fn a_change_of_a_merge_table_is_the_row_as_the_write_left_it() {
    let mut replica = Replica::new("merge", "k int PRIMARY KEY, v text, s set<int>");
    replica.write("INSERT INTO x (k, v, s) VALUES (1, 'a', {1})");
    let add = "UPDATE x SET s += {2} WHERE k = 1";
    assert_eq!(replica.events("v, to_json(s)", add), ["upsert | a | [1, 2]"]);
    assert_eq!(replica.events("k, v", "DELETE FROM x WHERE k = 1"), ["delete | 1 | null"]);

    let mut counters = Replica::new("merge", "k int PRIMARY KEY, n counter");
    counters.write("UPDATE x SET n += 5 WHERE k = 1");
    assert_eq!(counters.events("n", "UPDATE x SET n += 2 WHERE k = 1"), ["upsert | 7"]);
}

#[test]
fn static_columns_have_events_of_their_own() {
    for mode in ["siblings", "merge", "lww"] {
        let mut replica =
            Replica::new(mode, "k int, c int, s int STATIC, v int, PRIMARY KEY (k, c)");
        let mut entries = replica.write("INSERT INTO x (k, c, s, v) VALUES (1, 2, 3, 4)");
        entries.sort_by_key(|entry| entry.key.clone());
        let rows = ["upsert | 1 | null | 3 | null", "upsert | 1 | 2 | null | 4"];
        assert_eq!(replica.show("k, c, s, v", &entries), rows, "{mode}");
        let details = replica.show("change_details()", &entries);
        let marked: Vec<_> = details.iter().map(|it| it.contains(r#"{"static": true"#)).collect();
        assert_eq!(marked, [true, false], "{mode}");
    }
}

#[test]
fn a_change_shows_values_that_have_expired_since_and_no_dropped_columns() {
    for mode in ["siblings", "merge", "lww"] {
        let mut replica = Replica::new(mode, "k int PRIMARY KEY, v text, w int");
        let mut entries = replica.write("INSERT INTO x (k, v, w) VALUES (1, 'a', 2) USING TTL 9");
        assert_eq!(replica.show("v, ttl(v)", &entries), ["upsert | a | 9"], "{mode}");
        entries[0].number += HOUR_US;
        replica.fixture.define("ALTER TABLE x DROP w");
        replica.fixture.define("ALTER TABLE x ADD w int");
        assert_eq!(replica.show("v, w", &entries), ["upsert | a | null"], "{mode}");
        assert!(!replica.show("change_details()", &entries)[0].contains(r#""w""#), "{mode}");
    }
}

#[test]
fn the_details_of_an_lww_change_tell_what_was_written() {
    let columns = "k int PRIMARY KEY, l list<int>, m map<text, int>, p point, s set<int>, v text";
    let mut replica = Replica::new("lww", columns);
    let place =
        WriteStamp { timestamp: NOW_US + 1, operation: replica.fixture.request().operation };
    let key = hex(&list_path(place, 0, ListEnd::Back));
    let appended = format!(r#""written": ["l"], "list_keys": {{"l": ["0x{key}"]}}"#);
    for (set, values, details) in [
        ("v = 'a'", "a | null", r#""written": ["v"]"#),
        ("v = null, s = {}", "null | null", r#""nulls": ["s", "v"]"#),
        ("s = {1}", "null | [1]", r#""written": ["s"], "replaced": ["s"]"#),
        ("s += {1}", "null | [1]", r#""written": ["s"]"#),
        ("s -= {1, 2}", "null | null", r#""removed": {"s": [1, 2]}"#),
        ("m['a\"'] = null, p.y = null", "null | null", r#""removed": {"m": ["a\""], "p": ["y"]}"#),
        ("l += [7]", "null | null", appended.as_str()),
    ] {
        let write = format!("UPDATE x USING TIMESTAMP 5 SET {set} WHERE k = 1");
        assert_eq!(
            replica.events("v, to_json(s), change_details()", &write),
            [format!(r#"upsert | {values} | {{"timestamp": 5, {details}}}"#)]
        );
    }
    let insert = "INSERT INTO x (k) VALUES (1) USING TIMESTAMP 5 AND TTL 60";
    let inserted = r#"upsert | 1 | {"timestamp": 5, "ttl": 60, "insert": true}"#;
    assert_eq!(replica.events("k, change_details()", insert), [inserted]);
    let delete = "DELETE FROM x USING TIMESTAMP 6 WHERE k = 1";
    assert_eq!(replica.events("k, change_details()", delete), [r#"delete | 1 | {"timestamp": 6}"#]);
}

#[test]
fn a_repaired_lww_row_gives_its_deletion_and_then_its_later_cells() {
    let mut replica = Replica::new("lww", "k int PRIMARY KEY, v text, w text");
    let key = replica.write("DELETE FROM x WHERE k = 1").remove(0).key;
    let (mut row, stamp) = (Row::default(), WriteStamp { timestamp: 6, operation: 0 });
    row.delete(5);
    row.set(replica.fixture.column_id("x", "v"), stamp, Expiry::Never, Some("a".into()));
    row.set(replica.fixture.column_id("x", "w"), stamp, Expiry::At(7), Some("expired".into()));
    let repair = LogEntry { is_repair: true, ..entry(key, row.encode().into()) };
    assert_eq!(
        replica.show("change_is_repair(), writetime(v), w, change_details()", &[repair]),
        [
            r#"delete | true | null | null | {"timestamp": 5}"#,
            r#"upsert | true | 6 | null | {"timestamp": 6, "written": ["v"], "nulls": ["w"]}"#,
        ]
    );
}

#[test]
fn a_range_delete_has_its_partition_key_and_its_bounds() {
    let ascending = ("c int, d text", "conflict = 'lww'");
    let mixed = ("c boolean, d text", "conflict = 'lww' AND CLUSTERING ORDER BY (c ASC, d DESC)");
    for ((columns, options), relations, start, end) in [
        (ascending, "", None, None),
        (ascending, "AND c = 2", Some(("2", true)), Some(("2", true))),
        (ascending, "AND c >= 2 AND c < 9", Some(("2", true)), Some(("9", false))),
        (ascending, "AND c > 255", Some(("255", false)), None),
        (ascending, "AND c = 2 AND d > 'a'", Some((r#"2, "a""#, false)), Some(("3", false))),
        (mixed, "AND c <= true", None, Some(("true", true))),
        (mixed, "AND c = true AND d >= 'm'", Some(("true", true)), Some((r#"true, "m""#, true))),
    ] {
        let columns = format!("k int, {columns}, PRIMARY KEY (k, c, d)");
        let bound = |name: &str, bound: Option<(&str, bool)>| {
            bound.map_or(String::new(), |(values, is_inclusive)| {
                format!(r#", "{name}": {{"clustering": [{values}], "inclusive": {is_inclusive}}}"#)
            })
        };
        let (start, end) = (bound("start", start), bound("end", end));
        let write = format!("DELETE FROM x USING TIMESTAMP 5 WHERE k = 1 {relations}");
        assert_eq!(
            Replica::with_options(&columns, options).events("k, c, change_details()", &write),
            [format!(r#"range_delete | 1 | null | {{"timestamp": 5{start}{end}}}"#)]
        );
    }
}

#[test]
fn each_repaired_range_is_an_event_whatever_its_bounds() {
    let mut replica = Replica::new("lww", "k int, c int, PRIMARY KEY (k, c)");
    let key = replica.write("DELETE FROM x WHERE k = 1").remove(0).key;
    let show = |ranges: &Ranges| {
        replica.show("change_details()", &[entry(key.clone(), ranges.encode().into())])
    };
    let (mut ranges, unknown) = (Ranges::default(), r#"range_delete | {"unknown_bounds": true}"#);
    assert_eq!(show(&ranges), [unknown]);
    // A page of a read ends directly after a key.
    ranges.cover(Bytes::new(), Some(Bytes::from_static(&[0x80, 0, 0, 3, 0])), 5);
    ranges.cover(Bytes::from_static(&[0x90, 0]), None, 6);
    let cut = r#"range_delete | {"timestamp": 5, "end": {"clustering": [3], "inclusive": true}}"#;
    assert_eq!(show(&ranges), [cut, unknown]);
}

#[test]
fn damaged_entries_and_oversized_pages_of_changes_are_errors() {
    for mode in ["siblings", "merge", "lww"] {
        let mut replica = Replica::new(mode, "k int PRIMARY KEY, v text");
        let good = replica.write("INSERT INTO x (k, v) VALUES (1, 'value')").remove(0);
        let flipped = |bytes: &Bytes, at: usize| {
            let mut bytes = bytes.to_vec();
            bytes[at] ^= 1;
            Bytes::from(bytes)
        };
        let inside = good.value.windows(5).position(|bytes| bytes == b"value").unwrap();
        for damaged in [
            entry(good.key.clone(), flipped(&good.value, inside)),
            entry(flipped(&good.key, 0), good.value.clone()),
            entry(good.key.slice(..9), good.value.clone()),
        ] {
            let error = replica.answer("v", &[damaged]).unwrap_err();
            assert_eq!(error.kind(), wire::ErrorKind::Server, "{mode}: {error}");
        }
        replica.fixture.limits.statement_bytes_max = 4_096;
        assert!(replica.answer("v", &vec![good.clone(); 10]).is_ok());
        let entries = vec![good; 100];
        let Err(PlanError::ChangeStream(ChangeStreamError::TooLong { fitting, .. })) =
            replica.answer("v", &entries)
        else {
            panic!("the page is too long")
        };
        assert!(replica.answer("v", &entries[..fitting]).is_ok());
        assert!(replica.answer("v", &entries[..=fitting]).is_err());
    }
}
