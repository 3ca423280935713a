//! The grammar of statements, and the tables that they use.

use super::generator::Generator;
use super::terms::{COLUMNS, FIELDS, Kind};

/// The tables of keyspace `app` are named after their conflict modes.
const TABLES: [&str; 2] = ["lww", "siblings"];

/// Returns the statements that recreate the keyspaces. Schema changes go to keyspace `scratch`.
pub(super) fn setup() -> Vec<String> {
    let joined =
        |count, item: fn(usize) -> String| (0..count).map(item).collect::<Vec<_>>().join(", ");
    let mut all = Vec::new();
    for keyspace in ["scratch", "app"] {
        all.push(format!("DROP KEYSPACE IF EXISTS {keyspace}"));
        all.push(format!(
            "CREATE KEYSPACE IF NOT EXISTS {keyspace} WITH replication = \
             {{'class': 'SimpleStrategy', 'replication_factor': 1}}"
        ));
    }
    let fields = joined(FIELDS, |at| format!("f{at} text"));
    all.push(format!("CREATE TYPE IF NOT EXISTS app.record ({fields})"));
    all.push("CREATE TYPE IF NOT EXISTS scratch.u0 (f0 int)".to_owned());
    let columns = joined(COLUMNS.len(), |at| format!("{} {}", COLUMNS[at].0, COLUMNS[at].1));
    let (large, list) = ("x".repeat(1 << 20), joined(1_000, |at| format!("'{at}'")));
    for table in TABLES {
        all.push(format!(
            "CREATE TABLE IF NOT EXISTS app.{table} (k int, p text, c int, d text, {columns}, \
             PRIMARY KEY ((k, p), c, d)) WITH conflict = '{table}'"
        ));
        all.push(format!(
            "UPDATE app.{table} SET t = '{large}', s = '\"', b = 0x00, n = 1, i = {}, x = 1.5, \
             l = [{list}], e = {{1}}, m = {{'a': 'b'}}, u = ('a', 1), r = [{{f0: 'a'}}] \
             WHERE k = 0 AND p = 'a' AND c = 0 AND d = 'a'",
            "9".repeat(1_000)
        ));
        all.push(format!(
            "UPDATE app.{table} SET n = 1, t = 'a' WHERE k = 1 AND p = 'a' AND c IN ({}) AND d = 'a'",
            joined(100, |at| at.to_string())
        ));
    }
    all
}

impl Generator {
    /// Generates a statement of any kind. A few are damaged afterwards.
    pub(super) fn statement(&mut self) -> String {
        self.has_markers = self.one_in(3);
        let text = match self.below(20) {
            0..=7 => self.select(),
            8..=13 => self.write(),
            14 => self.conditional(),
            15 | 16 => {
                let (kind, writes) = (self.maybe(2, "UNLOGGED"), self.many("; ", Self::write));
                format!("BEGIN {kind} BATCH {writes} APPLY BATCH")
            }
            17 => self.select_system(),
            _ => self.definition(),
        };
        if !self.one_in(20) {
            return text;
        }
        let start = text.floor_char_boundary(self.below(text.len()));
        let end = text.floor_char_boundary(start + self.below(20));
        let times = if self.one_in(2) { 0 } else { self.count() };
        format!("{}{}{}", &text[..start], text[start..end].repeat(times), &text[end..])
    }

    fn select(&mut self) -> String {
        let (table, json) = (self.pick(&TABLES), self.maybe(5, "JSON"));
        let selectors = if self.one_in(8) {
            self.many(", ", |it| it.pick(&["*", "t"]).to_owned())
        } else {
            self.many(", ", Self::selector)
        };
        let rest = match self.below(8) {
            0 => self.pick(&["", "GROUP BY k, p", "PER PARTITION LIMIT 1", "LIMIT 3"]).to_owned(),
            1 => format!("WHERE {} ALLOW FILTERING", self.filter()),
            2 | 3 => format!("WHERE {} {}", self.ranges(), self.maybe(3, "GROUP BY k, p, c")),
            4 => format!("WHERE {}", self.rows()),
            _ => "WHERE k = 0 AND p = 'a' AND c = 0 AND d = 'a'".to_owned(),
        };
        format!("SELECT {json} {selectors} FROM app.{table} {rest}")
    }

    fn filter(&mut self) -> String {
        if self.one_in(2) {
            return format!("t IN ({})", self.many(", ", |it| it.term(Kind::Text)));
        }
        self.many(" AND ", |it| format!("l CONTAINS {}", it.term(Kind::Text)))
    }

    fn select_system(&mut self) -> String {
        let (table, column) = self.pick(&[
            ("system_schema.columns", "column_name"),
            ("system_schema.tables", "comment"),
            ("system.local", "tokens"),
            ("system_views.nodes", "state"),
        ]);
        let selectors = self.many(", ", |it| match it.below(3) {
            0 => "*".to_owned(),
            1 => column.to_owned(),
            _ => it.nested("to_json(", column, ")"),
        });
        format!("SELECT {} {selectors} FROM {table}", self.maybe(4, "JSON"))
    }

    fn write(&mut self) -> String {
        let (table, (column, _, kind)) = (self.pick(&TABLES), self.pick(COLUMNS));
        let key = self.pick(&["0", "1", "2"]);
        let text = match self.below(10) {
            0 => format!(
                "INSERT INTO app.{table} (k, p, c, d, {column}) VALUES ({key}, 'a', 0, 'a', {})",
                self.term(kind)
            ),
            1 => format!(
                "INSERT INTO app.{table} JSON \
                 '{{\"k\": {key}, \"p\": \"a\", \"c\": 0, \"d\": \"a\", \"{column}\": {}}}'",
                self.json(kind)
            ),
            2 => format!("DELETE FROM app.{table} WHERE {}", self.ranges()),
            3 => {
                let target = self.pick(&["", "", "t", "l[#]", "m['#']"]);
                let targets = if target.is_empty() {
                    String::new()
                } else {
                    self.many(", ", |_| target.to_owned())
                };
                format!("DELETE {targets} FROM app.{table} WHERE {}", self.rows())
            }
            _ => {
                let (using, assignments) = (self.maybe(8, "USING TTL 1"), self.assignments());
                format!("UPDATE app.{table} {using} SET {assignments} WHERE {}", self.rows())
            }
        };
        if table == "siblings" && self.one_in(10) {
            return format!("{text} RETURNING {}", self.many(", ", Self::selector));
        }
        text
    }

    /// Generates a CHECK, alone or in a transaction.
    fn conditional(&mut self) -> String {
        let check = |it: &mut Self, key: &str| {
            let table = it.pick(&TABLES);
            let (column, _, kind) = it.pick(COLUMNS);
            let condition = match it.below(3) {
                0 => it.pick(&["EXISTS", "NOT EXISTS"]).to_owned(),
                _ => format!("{column} != {}", it.term(kind)),
            };
            let row = format!("k = {key} AND p = 'a' AND c = 0 AND d = 'a'");
            format!("CHECK app.{table} WHERE {row} IF {condition}")
        };
        if self.one_in(3) {
            return check(self, "0");
        }
        let checks = self.many("; ", |it| check(it, "#"));
        format!("BEGIN BATCH {checks}; {} APPLY BATCH", self.write())
    }

    fn assignments(&mut self) -> String {
        let (column, _, kind) = self.pick(COLUMNS);
        match self.below(8) {
            0 => self.many(", ", |it| format!("m['#'] = {}", it.term(Kind::Text))),
            1 => {
                let sign = self.pick(&["+", "-"]);
                self.many(", ", |it| format!("l = l {sign} {}", it.term(Kind::List)))
            }
            2..=4 => format!("t = {}", self.term(Kind::Text)),
            _ => format!("{column} = {}", self.term(kind)),
        }
    }

    /// Generates relations that select whole rows.
    fn rows(&mut self) -> String {
        let [k, c] = ["k", "c"].map(|column| self.int_relation(column));
        let [p, d] = ["p", "d"].map(|column| self.text_relation(column));
        format!("{k} AND {p} AND {c} AND {d}")
    }

    /// Generates relations that select ranges of rows.
    fn ranges(&mut self) -> String {
        let partitions = format!("{} AND {}", self.int_relation("k"), self.text_relation("p"));
        match self.below(3) {
            0 => partitions,
            1 => format!("{partitions} AND (c, d) > (0, {})", self.term(Kind::Text)),
            _ => format!(
                "{partitions} AND {} AND d < {}",
                self.int_relation("c"),
                self.term(Kind::Text)
            ),
        }
    }

    fn int_relation(&mut self, column: &str) -> String {
        match self.below(3) {
            0 => format!("{column} = {}", self.below(2)),
            1 if self.has_markers => format!("{column} IN :ints"),
            _ => format!("{column} IN ({})", self.many(", ", |_| "#".to_owned())),
        }
    }

    fn text_relation(&mut self, column: &str) -> String {
        match self.below(10) {
            0 => format!("{column} = {}", self.term(Kind::Text)),
            1 => {
                let prefix = "x".repeat(self.length());
                format!("{column} IN ({})", self.many(", ", |_| format!("'{prefix}#'")))
            }
            _ => format!("{column} = 'a'"),
        }
    }

    fn definition(&mut self) -> String {
        let number = self.below(4);
        let kind = match self.below(4) {
            0 => self.nested("frozen<list<", "int", ">>"),
            1 => format!("tuple<{}>", self.many(", ", |_| "frozen<u0>".to_owned())),
            2 => format!("frozen<u{number}>"),
            _ => "text".to_owned(),
        };
        let prefix = self.pick(&["f", "g"]);
        let fields = self.many(", ", |_| format!("{prefix}# {kind}"));
        match self.below(10) {
            0 | 1 => format!("CREATE TYPE scratch.u{} ({fields})", number + 1),
            2 | 3 => format!("CREATE TABLE scratch.t{number} (k int PRIMARY KEY, {fields})"),
            4 => format!("ALTER TABLE scratch.t{number} ADD ({fields})"),
            5 => format!("ALTER TYPE scratch.u{number} ADD g{} {kind}", self.below(100)),
            6 => format!("ALTER TABLE app.lww WITH comment = '{}'", "x".repeat(self.length())),
            7 => format!("SELECT {} FROM scratch.t{number}", self.many(", ", |_| "*".to_owned())),
            8 => format!("{} scratch.t{number}", self.pick(&["DROP TABLE", "TRUNCATE"])),
            _ => self.pick(&["DESCRIBE SCHEMA", "DESCRIBE KEYSPACE scratch", "USE app"]).to_owned(),
        }
    }
}
