//! Invariant: the rows that a search selects, or that a pushdown leaves, give the same pages as all rows.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::sample::{Index as Pick, select};
use schema::{Analyzer, IndexClass, IndexId, IndexTarget};

use super::{Indexed, PLAIN, Server};

/// Types with some of their literals. `LONG` stands for a text of 260 letters. The literals that
/// name the field `z` can be used only after `ALTER TYPE`.
const TYPES: &[(&str, &[&str])] = &[
    ("text", &["''", "'a'", "'A'", "'ab'", "'b,A'", "'Crème'", "'cre\u{300}me,'", "'creme'"]),
    ("text", &["'LONG'", "'LONGa'", "'LONGB'", "'LONGb,a'", "'a'", "'z,LONG'"]),
    ("ascii", &["'a'", "'Ab'", "'b,ab'"]),
    ("blob", &["0x", "0x00", "0x0000", "0x0001", "0xff"]),
    ("int", &["-1", "0", "1", "256"]),
    ("bigint", &["-9000000000", "0", "7"]),
    ("varint", &["-129", "-1", "128", "99999999999999999999"]),
    ("decimal", &["-1.5", "0", "0.00", "1.5", "1.50", "15"]),
    ("double", &["-Infinity", "-0.0", "0.0", "2.5", "NaN"]),
    ("boolean", &["false", "true"]),
    ("timestamp", &["-5", "0", "'2020-01-01'"]),
    ("date", &["'1969-12-31'", "'2020-01-01'"]),
    ("inet", &["'0.0.0.0'", "'10.0.0.1'", "'::1'"]),
    ("uuid", &["ffffffff-0000-1000-8000-000000000000", "00000000-0000-4000-8000-000000000000"]),
    ("duration", &["1h", "60m", "1d"]),
    ("tuple<int, text>", &["(1)", "(1, null)", "(1, 'a')", "(null, 'LONG')", "(null, 'LONGa')"]),
    ("frozen<list<int>>", &["[]", "[1]", "[1, 2]", "[2]"]),
    ("vector<int, 2>", &["[1, 2]", "[1, 3]", "[-1, 2]"]),
    ("frozen<pair>", PAIRS),
    ("frozen<list<frozen<pair>>>", &["[{a: 1}]", "[{a: 1, z: 1}, {a: 0}]", "[{a: 1}, {a: 2}]"]),
];
const PAIRS: &[&str] =
    &["{a: 1}", "{a: 1, b: null}", "{a: 1, b: 'x'}", "{a: 2}", "{a: 1, z: 1}", "{a: 1, z: null}"];

/// Where the table has the indexed column `v`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Regular,
    Static,
    Clustering,
    /// A descending clustering column after a user-defined type.
    AfterUserType,
    Partition,
}

/// How `v` holds values of the chosen type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    Whole,
    List,
    Set,
    Map(IndexTarget),
}

#[derive(Debug, Clone)]
struct Case {
    ty: (&'static str, &'static [&'static str]),
    shape: Shape,
    is_frozen: bool,
    place: Place,
    conflict: &'static str,
    analyzer: Analyzer,
    /// Whether `pair` gains a field after the index is created.
    is_altered: bool,
}

#[derive(Debug, Clone)]
struct Write {
    kind: u8,
    key: (u8, u8),
    values: [Pick; 4],
    supersedes: bool,
}

#[derive(Debug, Clone)]
struct Query {
    operator: u8,
    values: [Pick; 2],
    restriction: &'static str,
    form: (&'static str, &'static str),
    page_size: u32,
    server: Server,
}

impl Case {
    fn is_valid(&self) -> bool {
        let is_key = !matches!(self.place, Place::Regular | Place::Static);
        let needs_order = is_key || matches!(self.shape, Shape::Set | Shape::Map(_));
        let is_frozen_entry = self.is_frozen && self.shape == Shape::Map(IndexTarget::Entries);
        let alters_partition_key = self.is_altered && self.place == Place::Partition;
        !(is_frozen_entry || alters_partition_key || (needs_order && self.ty.0 == "duration"))
            && (!is_key || self.is_frozen || self.shape == Shape::Whole)
    }

    fn create(&self) -> Indexed {
        let of = self.ty.0;
        let (ty, target) = match self.shape {
            Shape::Whole => (of.to_owned(), IndexTarget::Whole),
            Shape::List => (format!("list<{of}>"), IndexTarget::Values),
            Shape::Set => (format!("set<{of}>"), IndexTarget::Values),
            Shape::Map(target) => (format!("map<{of}, {of}>"), target),
        };
        let is_frozen = self.is_frozen && self.shape != Shape::Whole;
        let ty = if is_frozen { format!("frozen<{ty}>") } else { ty };
        let (rest, order) = match self.place {
            Place::Regular => (", PRIMARY KEY (k, c)", ""),
            Place::Static => (" STATIC, PRIMARY KEY (k, c)", ""),
            Place::Clustering => {
                (", PRIMARY KEY (k, c, v)", " AND CLUSTERING ORDER BY (c ASC, v DESC)")
            }
            Place::AfterUserType => (", u frozen<pair>, PRIMARY KEY (k, c, u, v)", ""),
            Place::Partition => (", PRIMARY KEY ((k, v), c)", ""),
        };
        let columns = format!("k int, c int, n int, s int STATIC, v {ty}{rest}");
        let mut table =
            Indexed::new(&columns, &format!("WITH conflict = '{}'{order}", self.conflict));
        table.index_with("v", IndexClass::Sasi, |index| {
            (index.target, index.analyzer) = (target, self.analyzer);
        });
        table.index("n", IndexClass::Sai, IndexTarget::Whole);
        if self.is_altered {
            table.fixture.define("ALTER TYPE app.pair ADD z int");
        }
        table
    }

    fn literal(&self, pick: Pick) -> String {
        let usable = self.ty.1.iter().filter(|literal| self.is_altered || !literal.contains("z:"));
        pick.get(&usable.collect::<Vec<_>>()).replace("LONG", &"l".repeat(260))
    }

    fn write(&self, number: usize, Write { kind, key: (k, c), values, .. }: &Write) -> String {
        let [one, two, three, four] = values.map(|pick| self.literal(pick));
        let value = match self.shape {
            Shape::Whole => one,
            Shape::List => format!("[{one}, {two}]"),
            Shape::Set => format!("{{{one}, {two}}}"),
            Shape::Map(_) => format!("{{{one}: {two}, {three}: {four}}}"),
        };
        let (partition, row) = match self.place {
            Place::Regular | Place::Static => (format!("k = {k}"), format!("c = {c}")),
            Place::Clustering => (format!("k = {k}"), format!("c = {c} AND v = {value}")),
            Place::AfterUserType => {
                (format!("k = {k}"), format!("c = {c} AND u = {{a: 1}} AND v = {value}"))
            }
            Place::Partition => (format!("k = {k} AND v = {value}"), format!("c = {c}")),
        };
        let (n, key) = (number % 3, format!("{partition} AND {row}"));
        let is_multi_cell = !self.is_frozen && self.shape != Shape::Whole;
        let value = if *kind == 2 && is_multi_cell { format!("v + {value}") } else { value };
        match (kind, self.place) {
            (0, _) => format!("DELETE FROM x WHERE {key}"),
            (1, _) => format!("UPDATE x SET s = {number} WHERE {partition}"),
            (2 | 3, Place::Static) => format!("UPDATE x SET v = {value} WHERE {partition}"),
            (2 | 4.., Place::Regular | Place::Static) => {
                format!("UPDATE x SET n = {n}, v = {value} WHERE {key}")
            }
            _ => format!("UPDATE x SET n = {n} WHERE {key}"),
        }
    }

    fn select(&self, query: &Query) -> String {
        let [one, two] = query.values.map(|pick| self.literal(pick));
        let is_text = matches!(self.ty.0, "text" | "ascii") && one != "''";
        let predicate = match (self.shape, query.operator) {
            (Shape::Map(IndexTarget::Keys), _) => format!("v CONTAINS KEY {one}"),
            (Shape::Map(IndexTarget::Entries), _) => format!("v[{one}] = {two}"),
            (Shape::Whole, 0) => format!("v IN ({one}, {two})"),
            (Shape::Whole, _) if self.ty.0 == "duration" => format!("v = {one}"),
            (Shape::Whole, 1) => format!("v > {one}"),
            (Shape::Whole, 2) => format!("v <= {one}"),
            (Shape::Whole, 3) => format!("v >= {one} AND v < {two}"),
            (Shape::Whole, 4) if is_text => format!("v LIKE {one}"),
            (Shape::Whole, 5 | 6) if is_text => format!("v LIKE {}%'", &one[..one.len() - 1]),
            (Shape::Whole, _) => format!("v = {one}"),
            (_, 0) => format!("v CONTAINS {one} AND v CONTAINS {two}"),
            _ => format!("v CONTAINS {one}"),
        };
        let (selection, clauses) = query.form;
        let partition_key = if self.place == Place::Partition { "k, v" } else { "k" };
        let text = format!(
            "SELECT {selection} FROM x WHERE {predicate}{} {clauses} ALLOW FILTERING",
            query.restriction
        );
        text.replace("PARTITION_KEY", partition_key)
    }
}

fn case() -> impl Strategy<Value = Case> {
    use IndexTarget::{Entries, Keys, Values};
    use Place::{AfterUserType, Clustering, Partition, Regular, Static};
    let ty = prop_oneof![select(&TYPES[..3]), select(TYPES), select(&TYPES[TYPES.len() - 2..])];
    let maps = select(&[Keys, Values, Entries][..]).prop_map(Shape::Map);
    let shape = prop_oneof![
        4 => Just(Shape::Whole),
        1 => Just(Shape::List),
        1 => Just(Shape::Set),
        3 => maps,
    ];
    let place = select(
        &[Regular, Regular, Regular, Static, Static, Clustering, AfterUserType, Partition][..],
    );
    let analyzer =
        any::<[bool; 4]>().prop_map(|[ignores_case, normalizes, folds_to_ascii, splits]| {
            Analyzer { ignores_case, normalizes, folds_to_ascii, delimiter: splits.then_some(',') }
        });
    let conflict = select(&["siblings", "lww", "merge"][..]);
    (ty, shape, place, conflict, analyzer, any::<[bool; 2]>())
        .prop_map(|(ty, shape, place, conflict, analyzer, [is_frozen, is_altered])| Case {
            ty,
            shape,
            is_frozen,
            place,
            conflict,
            analyzer,
            is_altered,
        })
        .prop_filter("the table can be created", Case::is_valid)
}

fn write() -> impl Strategy<Value = Write> {
    (0..7_u8, (0..4_u8, 0..3_u8), any::<[Pick; 4]>(), any::<bool>())
        .prop_map(|(kind, key, values, supersedes)| Write { kind, key, values, supersedes })
}

fn query() -> impl Strategy<Value = Query> {
    const RESTRICTIONS: &[&str] = &[
        "",
        "",
        "",
        " AND n = 1",
        " AND s > 4",
        " AND c = 1",
        " AND token(PARTITION_KEY) > -4000000000000000000",
        " AND k IN (0, 1, 2)",
        " AND k IN (1, 2) AND c > 0",
    ];
    const FORMS: &[(&str, &str)] = &[
        ("k, c, n, s", ""),
        ("k, c, n", ""),
        ("k, c, n", "PER PARTITION LIMIT 1"),
        ("count(*)", ""),
        ("k, count(*)", "GROUP BY PARTITION_KEY"),
        ("k, c, n, s", "LIMIT 3"),
        ("k, c, n, s", "PER PARTITION LIMIT 2"),
        ("count(*), count(c), max(c), s", ""),
        ("k, count(*), max(c), n, s", "GROUP BY PARTITION_KEY"),
        ("k, c, count(*)", "GROUP BY PARTITION_KEY, c PER PARTITION LIMIT 1"),
    ];
    let server = (1..6_usize, 0..4_usize, prop_oneof![Just(0), any::<u8>()], any::<[bool; 2]>());
    let server = server.prop_map(|(step, search, stale, [repeats_static, stops_between_rows])| {
        Server { step, search: Some(search), stale, repeats_static, stops_between_rows, ..PLAIN }
    });
    (0..8_u8, any::<[Pick; 2]>(), select(RESTRICTIONS), select(FORMS), 0..4_u32, server).prop_map(
        |(operator, values, restriction, form, page_size, server)| Query {
            operator,
            values,
            restriction,
            form,
            page_size,
            server,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_search_gives_the_same_pages_as_a_scan(
        case in case(),
        writes in prop::collection::vec(write(), 4..20),
        queries in prop::collection::vec(query(), 6),
    ) {
        let mut table = case.create();
        for (number, write) in writes.iter().enumerate() {
            table.write_with(&case.write(number, write), write.supersedes);
        }
        for (key, row) in &table.rows {
            let operands = table.operands.iter().filter(|(own, _)| own == key);
            let written: BTreeSet<_> =
                operands.flat_map(|(_, operand)| table.terms(IndexId(0), key, operand)).collect();
            let stored = table.terms(IndexId(0), key, &row.encode().into());
            prop_assert!(stored.is_subset(&written), "a merge creates no terms");
        }
        for query in &queries {
            let text = case.select(query);
            let is_searched = !table.plan(&text).searches.is_empty();
            prop_assert!(is_searched || text.contains("k IN"), "{}", text);
            let pages = |server, is_late| table.pages(&text, query.page_size, server, is_late);
            let scanned = pages(PLAIN, false);
            let evaluating = Server { step: query.server.step, evaluates: true, ..PLAIN };
            for server in [query.server, evaluating] {
                prop_assert_eq!(&pages(server, false), &scanned, "{}", text);
                prop_assert_eq!(pages(server, true).concat(), scanned.concat(), "{}", text);
            }
        }
    }
}
