//! Statements that are rejected without any bound values. The scripts in `tests/sql` have further
//! cases, which are not repeated here.

use wire::ErrorCode;

/// The statement, the error code and a fragment of the message.
pub(super) const CASES: &[(&str, ErrorCode, &str)] = &[
    // Names.
    ("SELECT v FROM nosuch.t WHERE k = 1", ErrorCode::Invalid, "keyspace nosuch does not exist"),
    (
        "SELECT * FROM system_schema.scylla_tables",
        ErrorCode::Invalid,
        "unconfigured table scylla_tables",
    ),
    ("SELECT * FROM system_schema.scylla_keyspaces", ErrorCode::Invalid, "unconfigured table"),
    ("SELECT * FROM system.schema_keyspaces LIMIT 1", ErrorCode::Invalid, "unconfigured table"),
    ("SELECT * FROM system_auth.roles", ErrorCode::Invalid, "unconfigured table roles"),
    ("SELECT nosuch FROM system.local", ErrorCode::Invalid, "nosuch"),
    ("SELECT app.ttl(v) FROM t WHERE k = 1", ErrorCode::Invalid, "Unknown function"),
    // System keyspaces.
    (
        "INSERT INTO system.local (key) VALUES ('x')",
        ErrorCode::Unauthorized,
        "system keyspace is not user-modifiable",
    ),
    ("DELETE FROM system.nosuch WHERE key = 'local'", ErrorCode::Unauthorized, "system"),
    ("DROP KEYSPACE system_schema", ErrorCode::Unauthorized, "system_schema"),
    ("CREATE TABLE system_traces.t (k int PRIMARY KEY)", ErrorCode::Unauthorized, "system_traces"),
    ("DROP TABLE system.local", ErrorCode::Unauthorized, "system"),
    (
        "ALTER KEYSPACE IF EXISTS system WITH durable_writes = false",
        ErrorCode::Unauthorized,
        "system",
    ),
    (
        "CREATE KEYSPACE system_auth WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        ErrorCode::Unauthorized,
        "system_auth",
    ),
    // Keys.
    (
        "SELECT v FROM lines WHERE p = 1 AND c > 1 AND c >= 2",
        ErrorCode::Invalid,
        "c cannot be restricted by more than one relation",
    ),
    (
        "SELECT v FROM lines WHERE p = 1 AND c = 1 AND c < 2",
        ErrorCode::Invalid,
        "c cannot be restricted",
    ),
    (
        "SELECT v FROM lines WHERE p = 1 AND c < 1 AND c = 2",
        ErrorCode::Invalid,
        "c cannot be restricted",
    ),
    ("SELECT v FROM t WHERE k > 1", ErrorCode::Invalid, "use ALLOW FILTERING"),
    ("SELECT v FROM t WHERE k != 1", ErrorCode::Invalid, "use ALLOW FILTERING"),
    ("SELECT v FROM t WHERE k = null", ErrorCode::Invalid, "Invalid null value for k"),
    (
        "SELECT v FROM t WHERE k = 'one'",
        ErrorCode::Invalid,
        "Invalid STRING constant (one) for \"k\" of type int: a text is not an int",
    ),
    (
        "INSERT INTO lines (p) VALUES (1)",
        ErrorCode::Invalid,
        "Some clustering keys are missing: c, d",
    ),
    // Columns.
    (
        "INSERT INTO t (k, k) VALUES (1, 2)",
        ErrorCode::Invalid,
        "Multiple definitions found for column k",
    ),
    ("DELETE k FROM t WHERE k = 1", ErrorCode::Invalid, "Invalid identifier k for deletion"),
    ("UPDATE t SET w = w - 1 WHERE k = 1", ErrorCode::Invalid, "Invalid operation (w = w - …)"),
    (
        "DELETE v['a'] FROM t WHERE k = 1",
        ErrorCode::Invalid,
        "Invalid operation (DELETE v[…]) for column v of type text",
    ),
    (
        "UPDATE t SET tags = tags + {'a'}, tags = tags - {'b'} WHERE k = 1",
        ErrorCode::Invalid,
        "Multiple definitions found for column tags",
    ),
    ("UPDATE bags SET m = m + {'a'} WHERE k = 1", ErrorCode::Invalid, "a set is not a map"),
    ("UPDATE bags SET l['a'] = 'b' WHERE k = 1", ErrorCode::Invalid, "idx(l)"),
    ("UPDATE t SET v.f = 'b' WHERE k = 1", ErrorCode::Invalid, "Invalid operation (v.f = …)"),
    ("SELECT ttl(v, w) FROM t WHERE k = 1", ErrorCode::Invalid, "ttl() takes one column"),
    ("SELECT token(b, a) FROM pairs WHERE a = 'x' AND b = 0x", ErrorCode::Invalid, "token() takes"),
    ("SELECT context(k) FROM t WHERE k = 1", ErrorCode::Invalid, "context() takes nothing"),
    // Values.
    (
        "INSERT INTO things (id, int) VALUES ('x', uuid())",
        ErrorCode::Invalid,
        "uuid() returns a uuid, not an int",
    ),
    // Attributes.
    (
        "INSERT INTO t (k) VALUES (1) USING TTL 630720001",
        ErrorCode::Invalid,
        "ttl is too large. requested (630720001) maximum (630720000)",
    ),
    (
        "SELECT v FROM t USING TTL 5 WHERE k = 1",
        ErrorCode::Invalid,
        "USING TTL is not allowed in SELECT",
    ),
    (
        "SELECT v FROM t USING TIMESTAMP 5 WHERE k = 1",
        ErrorCode::Invalid,
        "USING TIMESTAMP is not allowed in SELECT",
    ),
    (
        "SELECT v FROM lines WHERE p = 1 USING CONTEXT 0x00",
        ErrorCode::Invalid,
        "USING CONTEXT needs the whole primary key",
    ),
    (
        "DELETE FROM lines USING CONTEXT 0x00 WHERE p = 1",
        ErrorCode::Invalid,
        "USING CONTEXT needs the whole primary key",
    ),
    (
        "DELETE FROM lines WHERE p = 1 RETURNING *",
        ErrorCode::Invalid,
        "RETURNING needs the whole primary key",
    ),
    (
        "DELETE FROM t USING CONTEXT 0x WHERE k = 1",
        ErrorCode::Invalid,
        "context not accepted: malformed, or made for another row",
    ),
    ("DELETE FROM t USING CONTEXT 0xcafe WHERE k = 1", ErrorCode::Invalid, "context not accepted"),
    (
        "SELECT key FROM system.local USING CONTEXT 0x00",
        ErrorCode::Invalid,
        "USING CONTEXT is not allowed",
    ),
    // LIMIT and order.
    ("SELECT key FROM system.local LIMIT 0", ErrorCode::Invalid, "LIMIT must be strictly positive"),
    (
        "SELECT v FROM lines WHERE p = 1 ORDER BY d, c, d",
        ErrorCode::Invalid,
        "Unsupported order by relation",
    ),
    // IN, tuple and token restrictions.
    ("SELECT v FROM t WHERE k IN (1, null)", ErrorCode::Invalid, "Invalid null value for k"),
    (
        "SELECT v FROM t WHERE k IN (1) AND k = 1",
        ErrorCode::Invalid,
        "k cannot be restricted by more than one relation",
    ),
    (
        "SELECT v FROM lines WHERE p = 1 AND (c, d) > (1, 'x') AND c = 1",
        ErrorCode::Invalid,
        "c cannot be restricted by more than one relation",
    ),
    (
        "SELECT v FROM lines WHERE p = 1 AND (c, d) > (1, 'x') AND d < 'y'",
        ErrorCode::Invalid,
        "d cannot be restricted",
    ),
    (
        "SELECT v FROM lines WHERE p = 1 AND (c, d) = (1, 'x', 2)",
        ErrorCode::Invalid,
        "Expected 2 elements in value tuple, but got 3",
    ),
    (
        "SELECT v FROM lines WHERE p = 1 AND (c, d) IN ((1, 'x'), 2)",
        ErrorCode::Invalid,
        "Expected 2 elements in value tuple, but got 1",
    ),
    (
        "SELECT v FROM lines WHERE p = 1 AND (d) = ('x')",
        ErrorCode::Invalid,
        "\"d\" cannot be restricted as preceding column \"c\"",
    ),
    (
        "SELECT v FROM t WHERE token(k) > 1 AND token(k) > 2",
        ErrorCode::Invalid,
        "token() cannot be restricted by more than one relation",
    ),
    (
        "SELECT v FROM t WHERE token(k) > token(1, 2)",
        ErrorCode::Invalid,
        "token() takes a value for each column of the partition key: k",
    ),
    ("SELECT v FROM lines WHERE token(p) > 1 AND c = 1", ErrorCode::Invalid, "use ALLOW FILTERING"),
    // Selections.
    (
        "SELECT DISTINCT p, count(v) FROM lines",
        ErrorCode::Invalid,
        "SELECT DISTINCT queries must only request partition key columns",
    ),
    (
        "SELECT DISTINCT p FROM lines PER PARTITION LIMIT 1",
        ErrorCode::Invalid,
        "PER PARTITION LIMIT is not allowed with SELECT DISTINCT queries",
    ),
    (
        "SELECT count(*) FROM lines PER PARTITION LIMIT 1",
        ErrorCode::Invalid,
        "PER PARTITION LIMIT is not allowed with aggregate queries",
    ),
    (
        "SELECT v FROM lines PER PARTITION LIMIT 0",
        ErrorCode::Invalid,
        "PER PARTITION LIMIT must be strictly positive",
    ),
    ("SELECT sum(tags) FROM t", ErrorCode::Invalid, "sum() takes one number"),
    ("SELECT totimestamp(v) FROM t", ErrorCode::Invalid, "totimestamp() takes one timestamp"),
    ("SELECT now(v) FROM t", ErrorCode::Invalid, "now() takes nothing"),
    ("SELECT intasblob(v) FROM t", ErrorCode::Invalid, "intasblob() takes one int"),
    ("SELECT from_json('1') FROM t", ErrorCode::Invalid, "Cannot infer the type of from_json()"),
    ("SELECT ? FROM t", ErrorCode::Invalid, "Cannot infer the type of ?"),
    ("SELECT [] FROM t", ErrorCode::Invalid, "Cannot infer the type of an empty collection"),
    ("SELECT [w, v] FROM t", ErrorCode::Invalid, "v is a text, not an int"),
    ("SELECT (bigint) (w + w) FROM t", ErrorCode::Invalid, "(w + w) is an int, not a bigint"),
    ("SELECT -v FROM t", ErrorCode::Invalid, "-() takes one number, and v is a text"),
    ("INSERT INTO t (k) VALUES (1.5 * 2)", ErrorCode::Invalid, "1.5 * 2 is a double, not an int"),
    (
        "INSERT INTO t (k) VALUES (1 / 0)",
        ErrorCode::FunctionFailure,
        "'int / int' failed: division",
    ),
    (
        "INSERT INTO t (k) VALUES (2147483647 + 1)",
        ErrorCode::FunctionFailure,
        "the result is out of the range of int",
    ),
    (
        "SELECT v FROM t WHERE k = 1 AND k = to_date('2020-01-01') + 36h",
        ErrorCode::Invalid,
        "is a date, not an int",
    ),
    (
        "DELETE FROM t WHERE k = 1 RETURNING (int) ?",
        ErrorCode::Invalid,
        "a bind marker in this place",
    ),
    // Unsupported features.
    ("SELECT v.f FROM t WHERE k = 1", ErrorCode::Invalid, "v of type text has no field f"),
    (
        "INSERT INTO t (k) VALUES (1) RETURNING count(*)",
        ErrorCode::Invalid,
        "an aggregate after RETURNING is not supported yet",
    ),
    (
        "CREATE TABLE m (k int PRIMARY KEY, v text MASKED WITH DEFAULT)",
        ErrorCode::Invalid,
        "a masked column is not supported yet",
    ),
    (
        "BEGIN COUNTER BATCH UPDATE t SET w = 1 WHERE k = 1; APPLY BATCH",
        ErrorCode::Invalid,
        "Cannot include non-counter statement in a counter batch",
    ),
    (
        "BEGIN BATCH USING CONTEXT 0x00 INSERT INTO t (k) VALUES (1); APPLY BATCH",
        ErrorCode::Invalid,
        "USING CONTEXT belongs to one statement of the BATCH",
    ),
    (
        "BEGIN BATCH USING CONSISTENCY SERIAL INSERT INTO t (k) VALUES (1); APPLY BATCH",
        ErrorCode::Invalid,
        "SERIAL is not supported as the consistency of a write",
    ),
    (
        "BEGIN BATCH INSERT INTO t (k) VALUES (1) RETURNING *; APPLY BATCH",
        ErrorCode::Invalid,
        "RETURNING is not allowed in a BATCH",
    ),
    (
        "BEGIN BATCH INSERT INTO t (k) VALUES (1) USING CONSISTENCY ONE; APPLY BATCH",
        ErrorCode::Invalid,
        "USING CONSISTENCY of a statement is not allowed in a BATCH",
    ),
    (
        "UPDATE t USING CONTEXT 0x00 SET v = 'x' WHERE k IN (1, 2)",
        ErrorCode::Invalid,
        "USING CONTEXT needs the whole primary key",
    ),
    (
        "DELETE FROM t WHERE k IN (1, 2) RETURNING *",
        ErrorCode::Invalid,
        "RETURNING needs the whole primary key",
    ),
    ("LIST ROLES", ErrorCode::Invalid, "LIST ROLES: there are no roles yet"),
    ("LOGIN alice", ErrorCode::Invalid, "LOGIN: this is a command of the shell"),
    ("DESCRIBE TABLE u", ErrorCode::Invalid, "Table 'u' not found in keyspace 'app'"),
    (
        "SELECT key FROM system.local WHERE key > 'a'",
        ErrorCode::Invalid,
        "a relation other than = or IN on a system table",
    ),
    ("SELECT key FROM system.local ORDER BY key", ErrorCode::Invalid, "ORDER BY on a system table"),
];
