use proptest::prelude::*;
use types::CqlType;

use super::*;
use crate::{Selector, Test, TypeName};

/// Statements that unmodified clients send by themselves. The planner's tests of the system tables
/// have most of their metadata queries.
const OF_CLIENTS: &[&str] = &[
    "USE \"ks\"",
    "USE ks",
    "SELECT k, v FROM ks.t WHERE token(k) <= 0",
    "SELECT k, v FROM ks.t WHERE token(k) > -9223372036854775808 AND token(k) <= 9",
    "SELECT * FROM system_schema.columns WHERE keyspace_name='ks' AND table_name='t'",
    "SELECT keyspace_name, initial_tablets FROM system_schema.scylla_keyspaces",
    "SELECT keyspace_name, table_name, partitioner FROM system_schema.scylla_tables",
    "SELECT keyspace_name, replication, durable_writes FROM system_schema.keyspaces where keyspace_name in ?",
    "SELECT client, command, coordinator, duration, parameters, request, started_at FROM system_traces.sessions WHERE session_id = ?",
    "SELECT event_id, activity, source, source_elapsed, thread FROM system_traces.events WHERE session_id = ?",
    "SELECT keyspace_name FROM system.schema_keyspaces LIMIT 1",
    "CREATE KEYSPACE IF NOT EXISTS latte WITH REPLICATION = { 'class' : 'SimpleStrategy', 'replication_factor' : 1 }",
    "DROP TABLE IF EXISTS latte.basic",
    "INSERT INTO latte.basic(id, data) VALUES (:id, :data)",
    "SELECT * FROM latte.basic WHERE id = :id",
    "CREATE KEYSPACE IF NOT EXISTS \"keyspace1\" WITH REPLICATION = {'class': 'NetworkTopologyStrategy', 'replication_factor': '1'} AND durable_writes = true;",
    "CREATE TABLE IF NOT EXISTS standard1 (key blob, \"C0\" blob, \"C1\" blob, PRIMARY KEY (key)) WITH compression = {};",
    "INSERT INTO standard1 (key, \"C0\") VALUES (?,?)",
    "SELECT key, \"C0\" FROM standard1 WHERE KEY=?",
    "UPDATE counter1 SET \"C0\"=\"C0\"+?,\"C1\"=\"C1\"+? WHERE KEY=?",
    "SELECT ck, v FROM test WHERE pk = ? AND ck >= ? AND ck < ? LIMIT 10",
    "SELECT pk FROM test WHERE token(pk) >= ? AND token(pk) <= ?",
    "SELECT * FROM usertable WHERE token(y_id) >= token(?) LIMIT ?",
    "CREATE TABLE scylla_bench.test (pk bigint, ck bigint, v blob, PRIMARY KEY(pk, ck)) WITH compression = { } AND CLUSTERING ORDER BY (ck DESC)",
];

/// Statements and how they are printed.
const ACCEPTED: &[(&str, &str)] = &[
    // A word that parses as a duration can name a column, but a function's keyspace needs quotes.
    ("SELECT p1d FROM t WHERE a = \"p1d\".f()", "SELECT \"p1d\" FROM t WHERE a = \"p1d\".f()"),
    (
        "select after, change_kind() from changes using changes after ? where token(after) > ?",
        "SELECT after, change_kind() FROM changes USING CHANGES AFTER ? WHERE token(after) > ?",
    ),
    ("create database d", "CREATE KEYSPACE d"),
    ("ALTER TABLE t ADD COLUMN a Numeric(9, 2)", "ALTER TABLE t ADD a numeric(9,2)"),
    ("use Ks;;", "USE ks"),
    ("USE \"Ks\"", "USE \"Ks\""),
    (
        "create schema ks with Replication = {'class':'NetworkTopologyStrategy','dc1':3} and conflict='lww' and sloppy_quorum=false",
        "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3} AND conflict = 'lww' AND sloppy_quorum = false",
    ),
    (
        "ALTER KEYSPACE IF EXISTS ks WITH durable_writes = TRUE",
        "ALTER KEYSPACE IF EXISTS ks WITH durable_writes = true",
    ),
    ("drop keyspace if exists ks", "DROP KEYSPACE IF EXISTS ks"),
    ("DROP COLUMNFAMILY ks.t", "DROP TABLE ks.t"),
    (
        "CREATE TABLE t (k int PRIMARY KEY, v varchar,)",
        "CREATE TABLE t (k int, v text, PRIMARY KEY (k))",
    ),
    (
        "CREATE TABLE ks.t (a int, b text, c timeuuid, s set<text> static, m frozen<map<text,list<int>>>, d decimal, u ks.Udt, x 'a.B', PRIMARY KEY ((a, b), c)) WITH CLUSTERING ORDER BY (c DESC) AND COMPACT STORAGE AND conflict = 'siblings' AND comment = 'it''s' AND gc_grace_seconds = 10",
        "CREATE TABLE ks.t (a int, b text, c timeuuid, s set<text> STATIC, m frozen<map<text, list<int>>>, d decimal, u ks.udt, x 'a.B', PRIMARY KEY ((a, b), c)) WITH CLUSTERING ORDER BY (c DESC) AND COMPACT STORAGE AND conflict = 'siblings' AND comment = 'it''s' AND gc_grace_seconds = 10",
    ),
    (
        "CREATE TABLE t (a int PRIMARY KEY, b int PRIMARY KEY)",
        "CREATE TABLE t (a int, b int, PRIMARY KEY (a), PRIMARY KEY (b))",
    ),
    (
        "CREATE TABLE t (a int PRIMARY KEY) WITH id = 550E8400-e29b-41d4-a716-446655440000 AND x = -1.5 AND y = word",
        "CREATE TABLE t (a int, PRIMARY KEY (a)) WITH id = 550e8400-e29b-41d4-a716-446655440000 AND x = -1.5 AND y = word",
    ),
    (
        "INSERT INTO t(k,v) VALUES('it''s',$$a'b$$) IF NOT EXISTS USING TTL 10 AND CONTEXT ? AND TIMESTAMP :ts AND CONSISTENCY local_quorum RETURNING *, context() AS c",
        "INSERT INTO t (k, v) VALUES ('it''s', 'a''b') IF NOT EXISTS USING TTL 10 AND CONTEXT ? AND TIMESTAMP :ts AND CONSISTENCY LOCAL_QUORUM RETURNING *, context() AS c",
    ),
    (
        "INSERT INTO t (a) VALUES (0XaB) USING CONTEXT 0x0102",
        "INSERT INTO t (a) VALUES (0xab) USING CONTEXT 0x0102",
    ),
    (
        "INSERT INTO t (a, b, c, d, e, f, g) VALUES (-1, 1.5e-09, NaN, -infinity, NULL, TRUE, 12345678-1234-1234-1234-123456789012)",
        "INSERT INTO t (a, b, c, d, e, f, g) VALUES (-1, 1.5e-09, NaN, -Infinity, null, true, 12345678-1234-1234-1234-123456789012)",
    ),
    (
        "INSERT INTO t (a, b, c, d, e, f) VALUES ([1,2], {'a'}, {'k':1}, {}, (1,'a'), {street:'x', \"No\":1})",
        "INSERT INTO t (a, b, c, d, e, f) VALUES ([1, 2], {'a'}, {'k': 1}, {}, (1, 'a'), {street: 'x', \"No\": 1})",
    ),
    (
        "INSERT INTO t (a, b, c, d) VALUES (now(), ks.f(?, 1), (int)?, (list<int>) [1])",
        "INSERT INTO t (a, b, c, d) VALUES (now(), ks.f(?, 1), (int)?, (list<int>)[1])",
    ),
    ("INSERT INTO t (a) VALUES ({:k::v,?:?})", "INSERT INTO t (a) VALUES ({:k: :v, ?: ?})"),
    (
        "INSERT INTO ks.t JSON $${\"a\": 1}$$ DEFAULT unset IF NOT EXISTS USING TTL 5",
        "INSERT INTO ks.t JSON '{\"a\": 1}' DEFAULT UNSET IF NOT EXISTS USING TTL 5",
    ),
    ("INSERT INTO t JSON :j DEFAULT NULL", "INSERT INTO t JSON :j"),
    (
        "UPDATE t SET l=[1]+[2]+l, n=3*(4-1) WHERE k=2+1",
        "UPDATE t SET l = [1] + [2] + l, n = 3 * (4 - 1) WHERE k = 2 + 1",
    ),
    (
        "UPDATE t USING TTL ? AND CONTEXT ? SET a=1, b=b+{'x'}, c = c - {'y'}, d += [1], e -= ?, f = [0] + f, m['a'] = 1, u.x = 2 WHERE k = 1 AND c IN (1,2) IF EXISTS RETURNING context()",
        "UPDATE t USING TTL ? AND CONTEXT ? SET a = 1, b = b + {'x'}, c = c - {'y'}, d = d + [1], e = e - ?, f = [0] + f, m['a'] = 1, u.x = 2 WHERE k = 1 AND c IN (1, 2) IF EXISTS RETURNING context()",
    ),
    ("UPDATE t SET c=c-1 WHERE k=-1", "UPDATE t SET c = c - 1 WHERE k = -1"),
    ("DELETE FROM t USING CONTEXT ? WHERE k = ?", "DELETE FROM t USING CONTEXT ? WHERE k = ?"),
    (
        "SELECT context(), sibling_count(), token(a,b), WriteTime(c), ttl(c) AS left, COUNT(*), count(1), max(d), CAST(x AS text), m['k'], u.f, f(g(a), 'lit', ?) FROM ks.t",
        "SELECT context(), sibling_count(), token(a, b), writetime(c), ttl(c) AS left, count(*), count(*), max(d), CAST(x AS text), m['k'], u.f, f(g(a), 'lit', ?) FROM ks.t",
    ),
    (
        "SELECT DISTINCT a FROM t USING CONTEXT ? WHERE a = ? AND b CONTAINS 1 AND c CONTAINS KEY 'x' AND d LIKE 'y%' AND e IS NOT NULL AND token(a) <= token(?) AND (b, c) IN ((1, 2), ?) AND (f != 1) GROUP BY a, b ORDER BY b DESC, c PER PARTITION LIMIT 2 LIMIT ? ALLOW FILTERING",
        "SELECT DISTINCT a FROM t USING CONTEXT ? WHERE a = ? AND b CONTAINS 1 AND c CONTAINS KEY 'x' AND d LIKE 'y%' AND e IS NOT NULL AND token(a) <= token(?) AND (b, c) IN ((1, 2), ?) AND f != 1 GROUP BY a, b ORDER BY b DESC, c ASC PER PARTITION LIMIT 2 LIMIT ? ALLOW FILTERING",
    ),
    (
        "SELECT * FROM t WHERE k = ? LIMIT 1 USING CONSISTENCY quorum AND CONTEXT 0x00",
        "SELECT * FROM t WHERE k = ? LIMIT 1 USING CONSISTENCY QUORUM AND CONTEXT 0x00",
    ),
    ("SELECT json, distinct, \"token\" FROM t", "SELECT json, distinct, \"token\" FROM t"),
    ("SELECT json FROM t", "SELECT json FROM t"),
    ("SELECT distinct AS d FROM t", "SELECT distinct AS d FROM t"),
    (
        "SELECT a -- one\n, b // two\n FROM /* three */ t WHERE c <> 1",
        "SELECT a, b FROM t WHERE c != 1",
    ),
];

/// Statements that are printed as they are written.
const CANONICAL: &[&str] = &[
    "CREATE TABLE t (key text, ttl int, timestamp bigint, type text, values list<int>, role text, user text, count int, json text, list int, map int, date int, text text, context blob, returning int, group int, PRIMARY KEY (key, ttl))",
    "UPDATE t SET a = 1 WHERE k = 1 IF exists = 2 AND m['a'] IN ? AND u.x != 3",
    "DELETE a, m['x'], u.f FROM t USING TIMESTAMP 5 WHERE k = 1 AND (a, b) > (1, 2) IF a = 3 RETURNING *",
    "SELECT a FROM t WHERE a IN () AND b IN (?) AND c IN ?",
    "SELECT a FROM t ORDER BY v ANN OF [0.1, 2] LIMIT 3",
    "ALTER TABLE t DROP IF EXISTS (a, b) USING TIMESTAMP 5",
    "ALTER TABLE t RENAME IF EXISTS a TO b AND c TO \"D\"",
];

/// Selector expressions, and how they are printed.
const SELECTED: &[(&str, &str)] = &[
    ("i+j*2, (i+j)*2, -j, i - -j, i*-1", "i + j * 2, (i + j) * 2, -j, i - -j, i * -1"),
    ("i-1, i -1, - -1, -(-j)", "i - 1, i - 1, - -1, -(-j)"),
    ("7%4/2", "7 % 4 / 2"),
    ("m['a'..'c'], m['a'..], f[..2], f[1..1]", "m['a'..'c'], m['a'..], f[..2], f[1..1]"),
    ("f[5. ..6]", "f[5. ..6]"),
    ("(a, b), [a, 1], {a, 1}, {'k': a}, {k: a}", "(a, b), [a, 1], {a, 1}, {'k': a}, {k: a}"),
    ("(int)5, (int) -5, (map<text, int>) {'k': k}", "(int)5, (int)-5, (map<text, int>){'k': k}"),
    ("(a) - 5, (date), (a)[1]", "(a) - 5, (date), (a)[1]"),
    ("at + 1mo, at - p1d", "at + 1mo, at - p1d"),
    ("json + 1, distinct * 2", "json + 1, distinct * 2"),
    ("json - 1", "json - 1"),
    ("JSON DISTINCT a", "JSON DISTINCT a"),
    ("JSON *, a", "JSON *, a"),
    ("JSON -1", "JSON -1"),
];

/// Values, and how they are printed.
const VALUES: &[(&str, &str)] = &[
    ("1+2, 5*(2+1), -(2+1), 4 - 1", "1 + 2, 5 * (2 + 1), -(2 + 1), 4 - 1"),
    ("'2020-01-01'+1d, f(1)-?", "'2020-01-01' + 1d, f(1) - ?"),
    ("(int)5+3, (ks.u) {a: 1}", "(int)5 + 3, (ks.u){a: 1}"),
];

#[test]
fn expressions_parse_with_the_usual_precedence() {
    for (written, printed) in SELECTED {
        assert_printed(&format!("SELECT {written} FROM t"), &format!("SELECT {printed} FROM t"));
    }
    let insert = |values| format!("INSERT INTO t (a) VALUES ({values})");
    for (written, printed) in VALUES {
        assert_printed(&insert(written), &insert(printed));
    }
    let Ok(Statement::Select(select)) = parse("SELECT a - b - c * d FROM t") else { panic!() };
    let Selector::Arithmetic { left, operator, right } = &select.selections[0].selector else {
        panic!("{select:?}")
    };
    assert_eq!((left.to_string(), right.to_string()), ("a - b".to_owned(), "c * d".to_owned()));
    assert_eq!(*operator, crate::Operator::Subtract);
}

#[test]
fn operators_are_bounded() {
    let sum = |operators: usize| format!("SELECT 1{} FROM t", " + 1".repeat(operators));
    assert!(parse(&sum(128)).is_ok());
    let error = parse(&sum(129)).unwrap_err();
    assert_eq!(error.expected, "at most 128 operators");
    let many = format!("SELECT {} FROM t", vec!["(1 + 1) * 2"; 1_000].join(", "));
    assert!(parse(&many).is_ok(), "each expression is counted by itself");
    let signs = format!("SELECT {}a FROM t", "- ".repeat(1_000));
    assert!(parse(&signs).unwrap_err().expected.contains("at most 64 levels"));
}

/// Statements on existing tables, and how they are printed.
const ALTERED: &[(&str, &str)] = &[
    ("truncate t", "TRUNCATE t"),
    ("TRUNCATE TABLE ks.\"T\";", "TRUNCATE ks.\"T\""),
    ("TRUNCATE COLUMNFAMILY t", "TRUNCATE t"),
    ("alter columnfamily if exists ks.t add a int", "ALTER TABLE IF EXISTS ks.t ADD a int"),
    (
        "ALTER TABLE t ADD a int STATIC, b Set<VarChar>",
        "ALTER TABLE t ADD (a int STATIC, b set<text>)",
    ),
    ("ALTER TABLE t ADD IF NOT EXISTS (a int)", "ALTER TABLE t ADD IF NOT EXISTS a int"),
    ("ALTER TABLE t DROP a", "ALTER TABLE t DROP a"),
    ("ALTER TABLE t DROP compact", "ALTER TABLE t DROP compact"),
    ("ALTER TABLE t DROP COMPACT STORAGE", "ALTER TABLE t DROP COMPACT STORAGE"),
    ("ALTER TABLE t RENAME a TO b", "ALTER TABLE t RENAME a TO b"),
    ("ALTER TABLE t ALTER a TYPE varchar", "ALTER TABLE t ALTER a TYPE text"),
    ("ALTER TABLE masked WITH default = 1", "ALTER TABLE masked WITH default = 1"),
    (
        "create type if not exists ks.\"Phone\" (country int, \"Zip\" frozen<other>)",
        "CREATE TYPE IF NOT EXISTS ks.\"Phone\" (country int, \"Zip\" frozen<other>)",
    ),
    ("CREATE TYPE u (a 'UTF8Type',, b 'x.Y',)", "CREATE TYPE u (a text, b 'x.Y')"),
    ("ALTER TYPE u ADD f vector<float, 3>", "ALTER TYPE u ADD f vector<float, 3>"),
    ("ALTER TYPE u RENAME a TO b AND c TO d", "ALTER TYPE u RENAME a TO b AND c TO d"),
    ("DROP TYPE IF EXISTS u", "DROP TYPE IF EXISTS u"),
    (
        "ALTER TABLE t WITH comment='x' AND conflict = 'lww'",
        "ALTER TABLE t WITH comment = 'x' AND conflict = 'lww'",
    ),
];

/// Batches, and how they are printed.
const BATCHES: &[(&str, &str)] = &[
    ("BEGIN BATCH APPLY BATCH", "BEGIN BATCH APPLY BATCH"),
    ("begin logged batch apply batch;", "BEGIN BATCH APPLY BATCH"),
    (
        "begin batch check check where check = ? if exists check t where a = 1 if not exists apply batch",
        "BEGIN BATCH CHECK check WHERE check = ? IF EXISTS; CHECK t WHERE a = 1 IF NOT EXISTS; APPLY BATCH",
    ),
    (
        "BEGIN UNLOGGED BATCH USING TIMESTAMP ? AND CONSISTENCY one INSERT INTO t (a) VALUES (1); UPDATE t SET a += 1 WHERE b = ? DELETE FROM t WHERE a = 1; APPLY BATCH;",
        "BEGIN UNLOGGED BATCH USING TIMESTAMP ? AND CONSISTENCY ONE INSERT INTO t (a) VALUES (1); UPDATE t SET a = a + 1 WHERE b = ?; DELETE FROM t WHERE a = 1; APPLY BATCH",
    ),
    (
        "BEGIN COUNTER BATCH UPDATE t SET c = c + 1 WHERE k = 1 APPLY BATCH",
        "BEGIN COUNTER BATCH UPDATE t SET c = c + 1 WHERE k = 1; APPLY BATCH",
    ),
];

/// Statements that are recognized only by their leading keywords.
const UNSUPPORTED_ONES: &[(&str, &str)] = &[
    (
        "CREATE TABLE t (k int PRIMARY KEY, v text MASKED WITH mask_inner(1, null))",
        "a masked column",
    ),
    ("ALTER TABLE t ALTER v MASKED WITH DEFAULT", "a masked column"),
    ("ALTER TABLE t ALTER v DROP MASKED", "a masked column"),
    (
        "CREATE OR REPLACE FUNCTION f (a int) CALLED ON NULL INPUT RETURNS int LANGUAGE java AS $$ return a; $$",
        "CREATE FUNCTION",
    ),
    ("CREATE AGGREGATE a (int) SFUNC f STYPE int INITCOND 0", "CREATE AGGREGATE"),
];

/// Invalid statements, with their complete error messages.
const REFUSED: &[(&str, &str)] = &[
    (
        "",
        "line 1:1: expected a statement (SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, USE…), found end of text",
    ),
    (
        " -- a\n;",
        "line 2:1: expected a statement (SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, USE…), found `;`",
    ),
    (
        "SELEC * FROM t",
        "line 1:1: expected a statement (SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, USE…), found `SELEC`",
    ),
    ("SELECT a b FROM t", "line 1:10: expected FROM, found `b`"),
    ("SELECT a, FROM t", "line 1:11: expected a column, a function or a value, found `FROM`"),
    ("SELECT a FROM", "line 1:14: expected a table, found end of text"),
    ("SELECT a FROM select", "line 1:15: expected a table, found `select`"),
    ("SELECT a FROM t WHERE", "line 1:22: expected a column, found end of text"),
    (
        "SELECT a FROM t WHERE a",
        "line 1:24: expected an operator (=, !=, <, <=, >, >=, IN, NOT IN, CONTAINS, LIKE or IS), found end of text",
    ),
    (
        "SELECT a FROM t WHERE a == 1",
        "line 1:25: expected an operator (=, !=, <, <=, >, >=, IN, NOT IN, CONTAINS, LIKE or IS), found `==`",
    ),
    ("SELECT a FROM t WHERE token(1) = 2", "line 1:29: expected a column, found `1`"),
    ("SELECT a FROM t LIMIT 1.5", "line 1:23: expected an integer or a bind marker, found `1.5`"),
    ("SELECT a FROM t LIMIT", "line 1:22: expected an integer or a bind marker, found end of text"),
    (
        "SELECT a FROM t LIMIT 1 WHERE b = 1",
        "line 1:25: expected the end of the statement, found `WHERE`",
    ),
    (
        "SELECT a FROM t; SELECT b FROM t",
        "line 1:18: expected the end of the statement, found `SELECT`",
    ),
    ("TRUNCATE t; DROP TABLE t", "line 1:13: expected the end of the statement, found `DROP`"),
    ("SELECT a\nFROM t\n WHERE 'é' = 1", "line 3:8: expected a column, found `'é'`"),
    (
        "SELECT a FROM t USING CONTEXT 'ab'",
        "line 1:31: expected a blob or a bind marker, found `'ab'`",
    ),
    (
        "SELECT a FROM t USING CONSISTENCY most",
        "line 1:35: expected a consistency level, found `most`",
    ),
    (
        "SELECT a FROM t USING TIMEOUT 5",
        "line 1:23: expected TTL, EXPIRY, TIMESTAMP, CONTEXT or CONSISTENCY, found `TIMEOUT`",
    ),
    (
        "SELECT a FROM t USING CONTEXT ? AND CONTEXT ?",
        "line 1:37: expected each attribute at most once, found `CONTEXT`",
    ),
    (
        "SELECT a FROM t USING CONTEXT ? LIMIT 1 USING TTL 1",
        "line 1:41: expected only one USING, found `USING`",
    ),
    (
        "SELECT a FROM t WHERE d > 89h4x48s",
        "line 1:27: expected a number or a duration, found `89h4x48s`",
    ),
    ("SELECT a FROM t WHERE d > P1M2Y", "line 1:27: expected a value, found `P1M2Y`"),
    (
        "SELECT a FROM t WHERE k = ?1",
        "line 1:27: expected a bind marker `?` or `:name`, found `?1`",
    ),
    (
        "SELECT a FROM t WHERE k = $1",
        "line 1:27: expected a bind marker `?` or `:name`, found `$1`",
    ),
    ("SELECT a FROM t WHERE k = :1", "line 1:28: expected the name of a bind marker, found `1`"),
    ("SELECT a FROM t WHERE k = -'a'", "line 1:28: expected a number after `-`, found `'a'`"),
    ("SELECT a FROM t WHERE k = X'ab'", "line 1:27: expected a value, found `X`"),
    ("SELECT a FROM t WHERE k = @", "line 1:27: expected a value, found `@`"),
    ("INSERT t (a) VALUES (1)", "line 1:8: expected INTO, found `t`"),
    ("INSERT INTO t (a) VALUES ()", "line 1:27: expected a value, found `)`"),
    ("INSERT INTO t (a) VALUES (1, 2", "line 1:31: expected `,` or `)`, found end of text"),
    ("INSERT INTO t (a) VALUES ({1: 2, 3})", "line 1:35: expected `:`, found `}`"),
    ("INSERT INTO t (a) VALUES ({1, 2: 3})", "line 1:32: expected `,` or `}`, found `:`"),
    (
        "INSERT INTO t (a) VALUES (1) RETURNING",
        "line 1:39: expected a column, a function or a value, found end of text",
    ),
    (
        "UPDATE t SET a = [1] + b WHERE k = 1",
        "line 1:24: expected `a`, the column that is set, found `b`",
    ),
    ("UPDATE t SET a > 1 WHERE k = 1", "line 1:16: expected `=`, `+=` or `-=`, found `>`"),
    ("UPDATE t SET m[1] += 1 WHERE k = 1", "line 1:19: expected `=`, found `+`"),
    ("UPDATE t SET a = 1", "line 1:19: expected WHERE, found end of text"),
    ("DELETE FROM t", "line 1:14: expected WHERE, found end of text"),
    (
        "CREATE VIEW v",
        "line 1:8: expected KEYSPACE, TABLE, INDEX, TYPE, MATERIALIZED VIEW, FUNCTION, AGGREGATE, TRIGGER, ROLE or USER, found `VIEW`",
    ),
    ("ALTER KEYSPACE ks", "line 1:18: expected WITH, found end of text"),
    (
        "CREATE KEYSPACE ks WITH a = 1 AND A = 2",
        "line 1:35: expected each option at most once, found `A`",
    ),
    ("CREATE KEYSPACE ks WITH a = {'b': c}", "line 1:35: expected a constant, found `c`"),
    ("CREATE TABLE t (PRIMARY KEY (a))", "line 1:32: expected a column, found `)`"),
    ("CREATE TABLE t (a)", "line 1:18: expected a type, found `)`"),
    ("CREATE TABLE t (a list<int)", "line 1:27: expected `,` or `>`, found `)`"),
    ("CREATE TABLE t (a int, PRIMARY KEY ())", "line 1:37: expected a column or `(`, found `)`"),
    ("CREATE TABLE t (a int) WITH CLUSTERING ORDER (a)", "line 1:46: expected BY, found `(`"),
    (
        "DROP VIEW v",
        "line 1:6: expected KEYSPACE, TABLE, INDEX, TYPE, MATERIALIZED VIEW, FUNCTION, AGGREGATE, TRIGGER, ROLE or USER, found `VIEW`",
    ),
    ("ALTER TABLE t", "line 1:14: expected ADD, DROP, RENAME, ALTER or WITH, found end of text"),
    ("ALTER TABLE t ADD a", "line 1:20: expected a type, found end of text"),
    ("ALTER TABLE t ADD (a int", "line 1:25: expected `,` or `)`, found end of text"),
    ("ALTER TABLE t ADD ()", "line 1:20: expected a column, found `)`"),
    ("ALTER TABLE t DROP", "line 1:19: expected a column, found end of text"),
    (
        "ALTER TABLE t DROP a USING TTL 1",
        "line 1:22: expected the end of the statement, found `USING`",
    ),
    ("ALTER TABLE t RENAME a", "line 1:23: expected TO, found end of text"),
    (
        "ALTER TABLE t RENAME a TO select",
        "line 1:27: expected the new name of the column, found `select`",
    ),
    ("ALTER TABLE t ALTER a", "line 1:22: expected TYPE, found end of text"),
    ("ALTER TABLE t WITH", "line 1:19: expected an option, found end of text"),
    ("ALTER TABLE t WITH CLUSTERING ORDER BY (a)", "line 1:31: expected `=`, found `ORDER`"),
    ("TRUNCATE", "line 1:9: expected a table, found end of text"),
    ("TRUNCATE TABLE", "line 1:15: expected a table, found end of text"),
    (
        "BEGIN TRANSACTION",
        "line 1:7: expected BATCH, LOGGED BATCH, UNLOGGED BATCH or COUNTER BATCH, found `TRANSACTION`",
    ),
    (
        "BEGIN BATCH DELETE FROM t WHERE a = 1;",
        "line 1:39: expected INSERT, UPDATE, DELETE, CHECK or APPLY BATCH, found end of text",
    ),
    (
        "BEGIN BATCH ; APPLY BATCH",
        "line 1:13: expected INSERT, UPDATE, DELETE, CHECK or APPLY BATCH, found `;`",
    ),
    ("CHECK t WHERE a = 1", "line 1:20: expected IF, found end of text"),
    ("BEGIN BATCH APPLY", "line 1:18: expected BATCH, found end of text"),
    (
        "ALTER VIEW v",
        "line 1:7: expected KEYSPACE, TABLE, TYPE, MATERIALIZED VIEW, ROLE or USER, found `VIEW`",
    ),
    (
        "DESCRIBE",
        "line 1:9: expected CLUSTER, SCHEMA, KEYSPACES, TABLES, TYPES, FUNCTIONS, AGGREGATES, KEYSPACE, TABLE, TYPE, FUNCTION, AGGREGATE, INDEX, MATERIALIZED VIEW or a name, found end of text",
    ),
    ("DESC TABLE", "line 1:11: expected a table, found end of text"),
    ("DESC t WITH", "line 1:12: expected INTERNALS, found end of text"),
    ("DESC CLUSTER x", "line 1:14: expected the end of the statement, found `x`"),
    ("USE", "line 1:4: expected a keyspace, found end of text"),
];

#[test]
fn client_statements_parse_and_round_trip() {
    for text in OF_CLIENTS {
        let statement = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert!(!matches!(statement, Statement::Unsupported { .. }), "{text}");
        assert_eq!(parse(&statement.to_string()), Ok(statement), "{text}");
    }
}

/// Checks how a statement is printed, and that the printed text has the same syntax tree.
fn assert_printed(text: &str, printed: &str) {
    let statement = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    assert_eq!(statement.to_string(), printed);
    assert_eq!(parse(printed), Ok(statement));
}

#[test]
fn statements_are_printed_in_canonical_form() {
    for (text, printed) in [ACCEPTED, ALTERED, BATCHES, DESCRIBED].into_iter().flatten() {
        assert_printed(text, printed);
    }
    for text in CANONICAL {
        assert_printed(text, text);
    }
}

/// DESCRIBE statements, and how they are printed.
const DESCRIBED: &[(&str, &str)] = &[
    ("DESC TABLE ks.t;", "DESCRIBE TABLE ks.t"),
    ("describe cluster", "DESCRIBE CLUSTER"),
    ("DESCRIBE SCHEMA", "DESCRIBE SCHEMA"),
    ("DESC FULL SCHEMA;", "DESCRIBE FULL SCHEMA"),
    ("DESCRIBE KEYSPACES", "DESCRIBE KEYSPACES"),
    ("DESCRIBE COLUMNFAMILIES", "DESCRIBE TABLES"),
    ("DESCRIBE TYPES", "DESCRIBE TYPES"),
    ("DESCRIBE FUNCTIONS", "DESCRIBE FUNCTIONS"),
    ("DESCRIBE AGGREGATES", "DESCRIBE AGGREGATES"),
    ("DESCRIBE KEYSPACE", "DESCRIBE KEYSPACE"),
    ("DESCRIBE KEYSPACE WITH INTERNALS", "DESCRIBE KEYSPACE WITH INTERNALS"),
    ("DESCRIBE ONLY KEYSPACE \"Ks\"", "DESCRIBE ONLY KEYSPACE \"Ks\""),
    ("DESCRIBE COLUMNFAMILY t WITH INTERNALS", "DESCRIBE TABLE t WITH INTERNALS"),
    ("DESCRIBE MATERIALIZED VIEW ks.v", "DESCRIBE MATERIALIZED VIEW ks.v"),
    ("DESCRIBE INDEX i", "DESCRIBE INDEX i"),
    ("DESCRIBE TYPE ks.u", "DESCRIBE TYPE ks.u"),
    ("DESCRIBE FUNCTION f", "DESCRIBE FUNCTION f"),
    ("DESCRIBE AGGREGATE a", "DESCRIBE AGGREGATE a"),
    ("DESC t", "DESCRIBE t"),
    ("DESC \"tables\"", "DESCRIBE \"tables\""),
    ("DESC cluster.types", "DESCRIBE cluster.types"),
];

#[test]
fn statements_that_are_not_supported_are_known_by_name() {
    for (text, name) in UNSUPPORTED_ONES {
        let statement = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        let Statement::Unsupported { what, text: kept } = &statement else { panic!("{text}") };
        assert_eq!((what, kept.as_str()), (name, text.trim_end_matches(';')));
        assert_eq!(parse(&statement.to_string()), Ok(statement.clone()));
    }
}

#[test]
fn refusals_say_where_and_what_was_expected() {
    for (text, refusal) in REFUSED {
        match parse(text) {
            Err(error) => {
                assert_eq!(SyntaxError { hint: None, ..error }.to_string(), *refusal, "{text}");
            }
            Ok(statement) => panic!("{text} was read as {statement:?}"),
        }
    }
}

#[test]
fn syntax_nodes_have_their_positions() {
    let text = "SELECT a,\n  f(b) FROM ks.\"T\" WHERE c = 'x'";
    let Ok(Statement::Select(select)) = parse(text) else { panic!("no SELECT") };
    let at = |at: crate::At| at.0.map(|position| position.to_string());
    let Selector::Call { function, .. } = &select.selections[1].selector else { panic!("no call") };
    let Test::Compare(_, term) = &select.relations[0].test else { panic!("no comparison") };
    assert_eq!(at(function.name.at).as_deref(), Some("2:3"));
    assert_eq!(at(select.table.name.at).as_deref(), Some("2:16"));
    assert_eq!(at(select.relations[0].at).as_deref(), Some("2:26"));
    assert_eq!(at(term.at).as_deref(), Some("2:30"));
}

#[test]
fn unknown_type_names_are_preserved() {
    let text = "CREATE TABLE t (a Set<VarChar>, b Counter, c \"int\", d list<\"U\">)";
    let Ok(Statement::CreateTable(table)) = parse(text) else { panic!("no CREATE TABLE") };
    let kinds: Vec<_> = table.columns.into_iter().map(|column| column.kind).collect();
    let other = |text: &str| TypeName::Other { text: text.to_owned(), at: crate::At::default() };
    assert_eq!(kinds[0], TypeName::Known(CqlType::Set(Box::new(CqlType::Text))));
    assert_eq!(kinds[1], other("counter"));
    assert_eq!(kinds[2], TypeName::Known(CqlType::Int));
    assert_eq!(kinds[3], other("list<\"U\">"));
}

#[test]
fn markers_are_numbered_in_the_order_of_the_text() {
    let text = "UPDATE t USING CONTEXT :c AND TTL ? SET m[?] = [?, {?: :x}], a = a + ? \
        WHERE k IN ? AND (b, c) IN ((?, f(?)), ?) IF a = ? RETURNING f(?)";
    let statement = parse(text).unwrap();
    let names: Vec<_> = statement
        .markers()
        .iter()
        .map(|marker| (marker.index, marker.name.as_ref().map(|name| name.text.as_str())))
        .collect();
    let wanted: Vec<_> = (0..13)
        .map(|index| (index, [(0, "c"), (5, "x")].iter().find(|it| it.0 == index).map(|it| it.1)))
        .collect();
    assert_eq!(names, wanted);
}

#[test]
fn markers_are_no_more_than_the_protocol_can_count() {
    let markers =
        |count: usize| format!("SELECT a FROM t WHERE k IN ({})", vec!["?"; count].join(","));
    assert!(parse(&markers(65_535)).is_ok());
    let error = parse(&markers(65_536)).unwrap_err();
    assert_eq!(error.expected, "at most 65535 bind markers");
}

fn options(count: usize) -> String {
    let names: Vec<String> = (0..count).map(|number| format!("o{number}")).collect();
    names.join(" = 1 AND ")
}

#[test]
fn depth_and_length_are_bounded() {
    let many = 1_000_000;
    for (text, expected) in [
        ("(".repeat(many), "at most 262144"),
        (format!("SELECT a FROM t WHERE {}", "(".repeat(100_000)), "at most 64 levels"),
        (format!("SELECT a FROM t WHERE k = {}", "(".repeat(100_000)), "at most 64 levels"),
        (format!("SELECT a FROM t WHERE k = {}", "[".repeat(100_000)), "at most 64 levels"),
        (format!("SELECT a FROM t WHERE k = {}", "{".repeat(100_000)), "at most 64 levels"),
        (format!("SELECT a FROM t WHERE k = {}1", "(int)".repeat(40_000)), "at most 64 levels"),
        (format!("SELECT a FROM t WHERE k = {}", "f(".repeat(60_000)), "at most 64 levels"),
        (format!("SELECT {}", "f(".repeat(60_000)), "at most 64 levels"),
        (format!("SELECT {}", "CAST(".repeat(60_000)), "at most 64 levels"),
        (format!("SELECT a{} FROM t", ".b".repeat(30_000)), "at most 64 levels"),
        (format!("SELECT a{} FROM t", "[1]".repeat(40_000)), "at most 64 levels"),
        (format!("CREATE TABLE t (a {}", "list<".repeat(13_000)), "at most 64 levels"),
        (format!("ALTER TABLE t WITH {}", options(40_000)), "at most 100 options"),
        (" ".repeat(many * 68), "at most 67108864 bytes"),
    ] {
        let error = parse(&text).unwrap_err();
        assert!(error.expected.contains(expected), "{error}");
    }
    let nested = |levels: usize| {
        let (open, close) = ("[".repeat(levels), "]".repeat(levels));
        parse(&format!("SELECT a FROM t WHERE k = {open}{close}"))
    };
    // The relation and the innermost list take a level each.
    assert!(nested(DEPTH_MAX - 1).is_ok());
    assert!(nested(DEPTH_MAX).is_err());
}

#[test]
fn the_value_of_an_option_is_read_alone() {
    for text in ["5", "-0.5", "'it''s'", "word", "{}", "{'class': 'X', 'n': 4}", "{'a': 0x01}"] {
        assert_eq!(text.parse::<PropertyValue>().unwrap().to_string(), text);
    }
    for text in ["", "'x' AND y = 1", "{'a'}"] {
        assert!(text.parse::<PropertyValue>().is_err(), "{text}");
    }
}

#[test]
fn long_statements_are_read() {
    let blob = "ab".repeat(250_000);
    let text = format!("INSERT INTO t (a) VALUES (0x{blob})");
    assert_eq!(parse(&text).unwrap().to_string(), text);
    let list = vec!["1"; 50_000].join(",");
    assert!(parse(&format!("SELECT a FROM t WHERE k IN ({list})")).is_ok());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn printed_trees_are_read_back(statement in strategy::statement()) {
        let text = statement.to_string();
        let read = parse(&text);
        prop_assert!(read.is_ok(), "{}: {}", text, read.unwrap_err());
        let read = read.unwrap();
        prop_assert_eq!(&read, &statement);
        for (place, marker) in read.markers().into_iter().enumerate() {
            prop_assert_eq!(usize::from(marker.index), place);
        }
    }

    #[test]
    fn a_printed_tree_is_one_statement_of_a_script(statement in strategy::statement()) {
        let text = statement.to_string();
        let script = format!("-- ;\n{text};{text}");
        let split = crate::split(&script);
        prop_assert_eq!(split.statements.len(), 1);
        prop_assert_eq!(split.statements[0].text, &text);
        prop_assert_eq!(split.rest.map(|rest| rest.text), Some(&*text));
    }

    #[test]
    fn any_words_are_read_or_refused(
        words in prop::collection::vec(prop::sample::select(WORDS.to_vec()), 0..24),
    ) {
        check(&words.join(" "));
        check(&words.concat());
    }
}

#[test]
fn any_bytes_are_read_or_refused() {
    bolero::check!().for_each(|bytes: &[u8]| check(&String::from_utf8_lossy(bytes)));
}

/// Checks that any text is parsed or rejected within the limits, and that a parsed tree
/// round-trips.
fn check(text: &str) {
    let pieces = crate::split(text);
    assert!(pieces.statements.iter().all(|fragment| text.contains(fragment.text)));
    let has_password = crate::mask_passwords(text) != text;
    match parse(text) {
        // A printed password is masked.
        Ok(statement) if has_password => {
            let printed = statement.to_string();
            assert_eq!(parse(&printed).map(|read| read.to_string()), Ok(printed));
        }
        Ok(statement) => assert_eq!(parse(&statement.to_string()), Ok(statement)),
        Err(error) => assert!(error.position() <= Position::START.after(text)),
    }
}

/// The vocabulary of texts that are nearly statements.
const WORDS: &[&str] = &[
    "SELECT",
    "FROM",
    "WHERE",
    "INSERT",
    "INTO",
    "VALUES",
    "UPDATE",
    "SET",
    "DELETE",
    "USING",
    "CONTEXT",
    "TTL",
    "AND",
    "IF",
    "EXISTS",
    "NOT",
    "RETURNING",
    "IN",
    "CONTAINS",
    "KEY",
    "TOKEN",
    "CAST",
    "AS",
    "LIMIT",
    "CREATE",
    "TABLE",
    "PRIMARY",
    "WITH",
    "BEGIN",
    "UNLOGGED",
    "BATCH",
    "APPLY",
    "ALTER",
    "ADD",
    "DROP",
    "RENAME",
    "TO",
    "TRUNCATE",
    "DESCRIBE",
    "FULL",
    "SCHEMA",
    "KEYSPACE",
    "TABLES",
    "LIST",
    "GRANT",
    "ROLE",
    "USER",
    "PASSWORD",
    "ON",
    "ALL",
    "JSON",
    "int",
    "list<",
    ">",
    ">>",
    "a",
    "b",
    "\"A\"",
    "'x'",
    "'",
    "$$",
    "0x",
    "0xAB",
    "1",
    "-",
    "1.5",
    "1h",
    "?",
    ":a",
    "::",
    "*",
    "(",
    ")",
    "[",
    "]",
    "{",
    "}",
    ",",
    ".",
    ";",
    "=",
    "!=",
    "<",
    "+",
    "..",
    "%",
    "/",
    "--",
    "//",
    "/*",
    "*/",
    "\n",
    " ",
    "é",
    "550e8400-e29b-41d4-a716-446655440000",
    "null",
    "NaN",
    "P1Y",
];
