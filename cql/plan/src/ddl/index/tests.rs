//! Tests index definitions from their statements to the schema tables and DESCRIBE.

use schema::{Analyzer, Index, IndexClass, IndexTarget, Similarity};
use wire::{ErrorKind, Schema, SchemaChange};

use crate::Plan;
use crate::fixture::{Fixture, shown};

const SASI: &str = "USING 'org.apache.cassandra.index.sasi.SASIIndex'";
const ANALYZER: &str = "'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer";

fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.define("CREATE TYPE u (a int)");
    fixture.define(
        "CREATE TABLE x (p int, q int, c int, st int STATIC, v text, \"Odd\" ascii, w int, \
         s set<text>, l list<int>, m map<text, int>, f frozen<list<text>>, d duration, \
         ds list<duration>, u u, fu frozen<u>, tu tuple<int, text>, e vector<float, 3>, \
         i vector<int, 2>, PRIMARY KEY ((p, q), c))",
    );
    fixture.define("CREATE TABLE hits (k int, c int, n counter, PRIMARY KEY (k, c))");
    fixture
}

/// Creates an index on the table `x`. `rest` is the statement after the table name.
fn index(rest: &str) -> Index {
    let (mut fixture, text) = (fixture(), format!("CREATE INDEX ON x {rest}"));
    assert_eq!(fixture.try_define(&text), Ok(()), "{text}");
    fixture.snapshot.table("app", "x").unwrap().indexes[0].clone()
}

fn assert_refused(fixture: &Fixture, text: &str, kind: &ErrorKind, message: &str) {
    let Err(error) = fixture.plan(text) else { panic!("{text}") };
    assert!(error.kind() == *kind && error.to_string().contains(message), "{text}: {error}");
}

fn rows(fixture: &Fixture, text: &str) -> Vec<String> {
    let Ok(Plan::Rows(rows)) = fixture.plan(text) else { panic!("{text}") };
    shown(&rows.columns, |out| rows.write(out)).texts()
}

#[test]
fn the_target_follows_from_the_statement_and_the_column_type() {
    for (target, columns) in [
        (IndexTarget::Whole, &["p", "q", "c", "st", "v", "fu", "tu", "FULL(f)"][..]),
        (IndexTarget::Values, &["s", "l", "m", "VALUES(s)", "VALUES(m)"]),
        (IndexTarget::Keys, &["KEYS(m)"]),
        (IndexTarget::Entries, &["ENTRIES(m)"]),
    ] {
        for column in columns {
            assert_eq!(index(&format!("({column})")).target, target, "{column}");
        }
    }
}

#[test]
fn tables_of_every_conflict_mode_can_be_indexed() {
    let mut fixture = fixture();
    for mode in ["siblings", "lww", "merge"] {
        let columns = "(k int PRIMARY KEY, v int)";
        fixture.define(&format!("CREATE TABLE {mode} {columns} WITH conflict = '{mode}'"));
        fixture.define(&format!("CREATE INDEX ON {mode} (v)"));
    }
    fixture.define("CREATE INDEX ON hits (c)");
    assert_eq!(
        rows(&fixture, "SELECT index_name FROM system_schema.indexes"),
        ["hits_c_idx", "lww_v_idx", "merge_v_idx", "siblings_v_idx"]
    );
}

#[test]
fn classes_are_recognized_by_all_their_names() {
    for (using, class) in [
        ("", IndexClass::Plain),
        ("USING 'legacy_local_table'", IndexClass::Plain),
        ("USING 'sai'", IndexClass::Sai),
        ("USING 'SAI'", IndexClass::Sai),
        ("USING 'StorageAttachedIndex'", IndexClass::Sai),
        ("USING 'org.apache.cassandra.index.sai.StorageAttachedIndex'", IndexClass::Sai),
        (SASI, IndexClass::Sasi),
    ] {
        let index = index(&format!("(v) {using}"));
        assert_eq!((index.class, index.analyzer), (class, Analyzer::default()), "{using}");
        assert_eq!(index.options.is_empty(), class == IndexClass::Plain, "{using}");
    }
}

#[test]
fn text_options_become_an_analyzer() {
    let exact = Analyzer::default();
    let caseless = Analyzer { ignores_case: true, ..exact };
    for (column, options, analyzer) in [
        ("v", "'case_sensitive': 'FALSE'", caseless),
        ("\"Odd\"", "'case_sensitive': true, 'normalize': false", exact),
        ("s", "'normalize': 'true'", Analyzer { normalizes: true, ..exact }),
        ("KEYS(m)", "'ascii': true", Analyzer { folds_to_ascii: true, ..exact }),
    ] {
        let rest = format!("({column}) USING 'sai' WITH OPTIONS = {{{options}}}");
        assert_eq!(index(&rest).analyzer, analyzer, "{rest}");
    }
    let split = |at| Analyzer { delimiter: Some(at), ..exact };
    for (class, options, analyzer) in [
        ("NonTokenizing", "'mode': 'prefix', 'max_compaction_flush_memory_in_mb': 9", exact),
        ("NonTokenizing", "'case_sensitive': 'false'", caseless),
        ("NonTokenizing", "'normalize_lowercase': 'true'", caseless),
        ("NonTokenizing", "'normalize_uppercase': 'true'", caseless),
        ("Delimiter", "'mode': 'PREFIX', 'analyzed': 'true', 'delimiter': '░'", split('░')),
        ("Delimiter", "'mode': 'PREFIX'", split(',')),
        ("Delimiter", "'analyzed': 'false'", exact),
    ] {
        let rest = format!("(v) {SASI} WITH OPTIONS = {{{ANALYZER}.{class}Analyzer', {options}}}");
        assert_eq!(index(&rest).analyzer, analyzer, "{rest}");
    }
}

#[test]
fn only_a_vector_index_has_a_similarity_function() {
    for (options, similarity) in [
        ("", Similarity::Cosine),
        ("'source_model': 'other', 'maximum_node_connections': 32", Similarity::Cosine),
        ("'similarity_function': 'DOT_PRODUCT'", Similarity::DotProduct),
        ("'similarity_function': 'euclidean'", Similarity::Euclidean),
    ] {
        let index = index(&format!("(e) USING 'sai' WITH OPTIONS = {{{options}}}"));
        assert_eq!(index.similarity, Some(similarity), "{options}");
    }
    assert_eq!(index("(w) USING 'sai'").similarity, None);
}

#[test]
fn columns_that_cannot_be_indexed_are_refused() {
    let fixture = fixture();
    for (rest, message) in [
        ("ON nowhere (v)", "table nowhere does not exist"),
        ("ON x (nothing)", "Undefined column name nothing"),
        ("\"a b\" ON x (v)", "Index name must not be empty"),
        (&format!("{} ON x (v)", "a".repeat(223)), "more than 222 characters"),
        ("ON t (k)", "the only partition key column k"),
        ("ON x (v, w)", "An index covers one column"),
        ("ON hits (n)", "counters cannot be indexed"),
        ("ON x (d)", "durations cannot be indexed"),
        ("ON x (ds)", "durations cannot be indexed"),
        ("ON x (u)", "non-frozen user-defined types"),
        ("ON x (e)", "a vector index needs USING 'sai'"),
        ("ON x (i) USING 'sai'", "vector columns with float elements"),
        (&format!("ON x (s) {SASI}"), "SASI does not index non-frozen collections"),
        ("ON x (f)", "on f of type frozen<list<text>>: expected FULL(f)"),
        ("ON x (FULL(s))", "on FULL(s) of type set<text>: expected s or VALUES(s)"),
        ("ON x (KEYS(l))", "expected l or VALUES(l)"),
        ("ON x (VALUES(v))", "expected v"),
        ("ON x (FULL(fu))", "expected fu"),
    ] {
        assert_refused(&fixture, &format!("CREATE INDEX {rest}"), &ErrorKind::Invalid, message);
    }
    for text in ["CREATE INDEX ON system.local (rack)", "DROP INDEX system.i"] {
        assert_refused(&fixture, text, &ErrorKind::Unauthorized, "system");
    }
}

#[test]
fn classes_and_options_that_cannot_be_served_are_refused_by_name() {
    use ErrorKind::{Config, Invalid, Syntax};
    let fixture = fixture();
    assert_refused(&fixture, "CREATE CUSTOM INDEX ON x (v)", &Config, "needs a class");
    let sai = "USING 'sai'";
    let analyzer = |name: &str, more: &str| format!("{ANALYZER}.{name}Analyzer'{more}");
    let contradiction = ", 'case_sensitive': true, 'normalize_lowercase': true";
    for (column, using, options, kind, message) in [
        ("v", "USING 'NoSuchIndex'", "", Config, "class 'NoSuchIndex'"),
        ("v", "", "'ascii': true", Invalid, "non-CUSTOM index"),
        ("v", sai, "'ascii': null", Syntax, "must be strings"),
        ("v", sai, "'nonsense': true", Config, "'nonsense' is not supported"),
        ("v", sai, "'index_analyzer': 'standard'", Config, "'index_analyzer' is not supported"),
        ("v", sai, "'target': 'w'", Config, "'target' is not supported"),
        ("v", sai, "'class_name': 'x'", Config, "'class_name' is not supported"),
        ("v", sai, "'ascii': 'maybe'", Invalid, "'maybe' for index option 'ascii'"),
        ("w", sai, "'ascii': true", Invalid, "'ascii' applies only to text"),
        ("m", sai, "'normalize': true", Invalid, "'normalize' applies only to text"),
        ("ENTRIES(m)", sai, "'ascii': true", Invalid, "applies only to text"),
        ("FULL(f)", sai, "'ascii': true", Invalid, "applies only to text"),
        ("v", sai, "'similarity_function': 'cosine'", Invalid, "applies only to vectors"),
        ("e", sai, "'similarity_function': 'manhattan'", Invalid, "'manhattan'"),
        ("v", SASI, "'mode': 'CONTAINS'", Config, "mode 'CONTAINS' is not supported"),
        ("v", SASI, &analyzer("Standard", ""), Config, "StandardAnalyzer' is not supported"),
        ("v", SASI, "'case_sensitive': false", Config, "without an analyzer_class"),
        ("w", SASI, &analyzer("Delimiter", ""), Invalid, "applies only to text"),
        ("v", SASI, &analyzer("Delimiter", ", 'delimiter': 'ab'"), Invalid, "one character"),
        ("v", SASI, &analyzer("NonTokenizing", ", 'delimiter': ','"), Config, "'delimiter'"),
        ("v", SASI, &analyzer("NonTokenizing", contradiction), Invalid, "case is normalized"),
    ] {
        let text = format!("CREATE INDEX ON x ({column}) {using} WITH OPTIONS = {{{options}}}");
        assert_refused(&fixture, &text, &kind, message);
    }
}

#[test]
fn creating_and_dropping_an_index_updates_its_table() {
    let mut fixture = fixture();
    let table = Schema::Table { keyspace: "app".to_owned(), table: "x".to_owned() };
    for text in ["CREATE INDEX i ON x (v)", "DROP INDEX app.i"] {
        let Ok(Plan::Schema(plan)) = fixture.plan(text) else { panic!("{text}") };
        assert_eq!(plan.event, SchemaChange::Updated(table.clone()));
        fixture.change(&plan.change);
    }
    assert_refused(&fixture, "DROP INDEX i", &ErrorKind::Invalid, "Index 'app.i' doesn't exist");
    for name in ["i", "gone.i", "system.i"] {
        let text = format!("DROP INDEX IF EXISTS {name}");
        assert!(matches!(fixture.plan(&text), Ok(Plan::Nothing)), "{text}");
    }
}

fn with_indexes() -> Fixture {
    let mut fixture = fixture();
    for rest in [
        "a ON x (\"Odd\")",
        "b ON x (s)",
        "c ON x (KEYS(m)) USING 'legacy_local_table'",
        "d ON x (ENTRIES(m)) USING 'StorageAttachedIndex'",
        "e ON x (FULL(f))",
        "\"F\" ON x (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'COSINE', 'alpha': 1}",
    ] {
        fixture.define(&format!("CREATE INDEX {rest}"));
    }
    fixture
}

#[test]
fn the_schema_table_shows_kind_target_class_and_options() {
    let text = "SELECT index_name, kind, options FROM system_schema.indexes \
                WHERE keyspace_name = 'app' AND table_name = 'x'";
    assert_eq!(
        rows(&with_indexes(), text),
        [
            "F | CUSTOM | {'alpha': '1', 'class_name': 'sai', 'similarity_function': 'COSINE', \
             'target': 'e'}",
            "a | COMPOSITES | {'target': '\"Odd\"'}",
            "b | COMPOSITES | {'target': 'values(s)'}",
            "c | COMPOSITES | {'target': 'keys(m)'}",
            "d | CUSTOM | {'class_name': 'StorageAttachedIndex', 'target': 'entries(m)'}",
            "e | COMPOSITES | {'target': 'full(f)'}",
        ]
    );
}

#[test]
fn describe_shows_an_index_alone_and_after_its_table() {
    let fixture = with_indexes();
    let expected = [
        "app | index | \"F\" | CREATE CUSTOM INDEX \"F\" ON app.x (e) USING 'sai' \
         WITH OPTIONS = {'alpha': '1', 'similarity_function': 'COSINE'};",
        "app | index | a | CREATE INDEX a ON app.x (\"Odd\");",
        "app | index | b | CREATE INDEX b ON app.x (values(s));",
        "app | index | c | CREATE INDEX c ON app.x (keys(m));",
        "app | index | d | CREATE CUSTOM INDEX d ON app.x (entries(m)) \
         USING 'StorageAttachedIndex';",
        "app | index | e | CREATE INDEX e ON app.x (full(f));",
    ];
    for text in ["DESCRIBE TABLE x", "DESCRIBE app.x", "DESCRIBE KEYSPACE", "DESCRIBE SCHEMA"] {
        let rows = rows(&fixture, text);
        let table = rows.iter().position(|row| row.starts_with("app | table | x |")).unwrap();
        assert_eq!(rows[table + 1..], expected, "{text}");
    }
    for text in ["DESCRIBE INDEX b", "DESCRIBE app.b"] {
        assert_eq!(rows(&fixture, text), [expected[2]], "{text}");
    }
}
