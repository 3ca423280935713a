-- Invalid definitions of materialized views, and the statements that a view forbids.
CREATE TYPE point (x int);
CREATE TABLE t (k int, c int, v text, n int, l list<int>, d duration, p point, PRIMARY KEY (k, c));
CREATE TABLE shared (k int, c int, v text, s int STATIC, PRIMARY KEY (k, c));
CREATE TABLE counted (k int, c int, n counter, PRIMARY KEY (k, c));
CREATE MATERIALIZED VIEW by_v AS SELECT k, c, v FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
-- Names.
CREATE MATERIALIZED VIEW w AS SELECT * FROM nowhere WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Base table 'nowhere' doesn't exist
CREATE MATERIALIZED VIEW w AS SELECT * FROM by_v WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Base table 'by_v' doesn't exist
CREATE MATERIALIZED VIEW w AS SELECT * FROM system.local WHERE key IS NOT NULL PRIMARY KEY (key);
--! 2200 Cannot create a materialized view on a table in a different keyspace
CREATE MATERIALIZED VIEW nowhere.w AS SELECT * FROM nowhere.t WHERE k IS NOT NULL AND c IS NOT NULL
    AND v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 keyspace nowhere does not exist
CREATE MATERIALIZED VIEW "a b" AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2300 Table name must not be empty and must contain alphanumeric or underscore characters only (got "a b")
CREATE MATERIALIZED VIEW by_v AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2400 table views_refused.by_v already exists
CREATE MATERIALIZED VIEW IF NOT EXISTS by_v AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL
    AND v IS NOT NULL PRIMARY KEY (v, k, c);
CREATE MATERIALIZED VIEW shared AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Cannot create materialized view 'shared' - a table with the same name already exists
CREATE MATERIALIZED VIEW IF NOT EXISTS shared AS SELECT * FROM t WHERE k IS NOT NULL AND
    c IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Cannot create materialized view 'shared' - a table with the same name already exists
-- Columns.
CREATE MATERIALIZED VIEW w AS SELECT * FROM counted WHERE k IS NOT NULL AND c IS NOT NULL
    PRIMARY KEY (c, k);
--! 2200 Materialized views are not supported on counter tables
CREATE MATERIALIZED VIEW w AS SELECT * FROM shared WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Cannot include static column 's' in materialized view 'w'
CREATE MATERIALIZED VIEW w AS SELECT k, c, v, s FROM shared WHERE k IS NOT NULL AND c IS NOT NULL
    AND v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Cannot include static column 's' in materialized view 'w'
CREATE MATERIALIZED VIEW w AS SELECT k, c, v, nowhere FROM t WHERE k IS NOT NULL AND c IS NOT NULL
    AND v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Undefined column name nowhere in table views_refused.t
CREATE MATERIALIZED VIEW w AS SELECT k, c, v, n AS m FROM t WHERE k IS NOT NULL AND c IS NOT NULL
    AND v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Can only select columns by name when defining a materialized view (got n AS m)
CREATE MATERIALIZED VIEW w AS SELECT k, c, v, ttl(n) FROM t WHERE k IS NOT NULL AND c IS NOT NULL
    AND v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Can only select columns by name when defining a materialized view (got ttl(n))
CREATE MATERIALIZED VIEW w AS SELECT k, c, v, p.x FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Can only select columns by name when defining a materialized view (got p.x)
CREATE MATERIALIZED VIEW w AS SELECT DISTINCT k FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
--! 2000 line 1:47: expected FROM, found `k`
-- The key.
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL;
--! 2000 line 2:18: expected PRIMARY, found `;`
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v);
--! 2200 Cannot create materialized view 'w' without primary key columns k, c from base table 't'
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c, v);
--! 2200 Duplicate column 'v' in PRIMARY KEY clause for materialized view 'w'
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (nowhere, k, c);
--! 2200 Unknown column 'nowhere' referenced in PRIMARY KEY for materialized view 'w'
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL AND n IS NOT NULL PRIMARY KEY (v, n, k, c);
--! 2200 Cannot include more than one non-primary key column in materialized view primary key (got v, n)
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (l, k, c);
--! 2200 Invalid non-frozen collection type list<int> for PRIMARY KEY column 'l'
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (d, k, c);
--! 2200 duration type is not supported for PRIMARY KEY column 'd'
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (p, k, c);
--! 2200 Invalid non-frozen user-defined type "views_refused.point" for PRIMARY KEY column 'p'
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c) WITH CLUSTERING ORDER BY (nowhere DESC);
--! 2200 Undefined column name nowhere in table views_refused.t
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c) WITH CLUSTERING ORDER BY (k DESC, k ASC);
--! 2200 Duplicate column 'k' in CLUSTERING ORDER BY directive
-- The WHERE clause.
CREATE MATERIALIZED VIEW w AS SELECT * FROM t PRIMARY KEY (v, k, c);
--! 2200 Primary key columns v must be restricted with 'IS NOT NULL' or otherwise
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v,
    k, c);
--! 2200 Primary key columns v must be restricted with 'IS NOT NULL' or otherwise
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL AND nowhere IS NOT NULL PRIMARY KEY (v, k, c);
--! 2200 Undefined column name nowhere in table views_refused.t
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL AND n = 1 PRIMARY KEY (v, k, c);
--! 2200 Non-primary key columns can only be restricted with 'IS NOT NULL' (got: n restricted illegally)
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL AND v = 'a' PRIMARY KEY (v, k, c);
--! 2200 Non-primary key columns can only be restricted with 'IS NOT NULL' (got: v restricted illegally)
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL AND l CONTAINS 1 PRIMARY KEY (v, k, c);
--! 2200 Non-primary key columns can only be restricted with 'IS NOT NULL' (got: l restricted illegally)
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL AND token(k) > 0 PRIMARY KEY (v, k, c);
--! 2200 Cannot use token relation when defining a materialized view
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL AND c = 'a' PRIMARY KEY (v, k, c);
--! 2200 Invalid STRING constant (a) for "c" of type int: a text is not an int
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL AND c = 1 AND c = 2 PRIMARY KEY (v, k, c);
--! 2200 c cannot be restricted by more than one relation if it includes an Equal, nor twice from the same si
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL AND c = ? PRIMARY KEY (v, k, c);
--! 2200 Bind variables are not allowed in CREATE MATERIALIZED VIEW statements
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL LIMIT 1 PRIMARY KEY (v, k, c);
--! 2000 line 2:19: expected PRIMARY, found `LIMIT`
-- Options.
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c) WITH default_time_to_live = 5;
--! 2200 Cannot set default_time_to_live for a materialized view: its rows expire with those of the base tabl
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c) WITH COMPACT STORAGE;
--! 2000 line 2:54: expected `=`, found `STORAGE`
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c) WITH conflict = 'lww';
--! 2000 Unknown property 'conflict'
ALTER MATERIALIZED VIEW by_v WITH default_time_to_live = 5;
--! 2200 Cannot set default_time_to_live for a materialized view: its rows expire with those of the base tabl
ALTER MATERIALIZED VIEW by_v WITH sloppy_quorum = true;
--! 2000 Unknown property 'sloppy_quorum'
ALTER MATERIALIZED VIEW by_v WITH min_index_interval = 5000;
--! 2300 max_index_interval must be greater than or equal to min_index_interval (5000) (got 2048)
ALTER MATERIALIZED VIEW t WITH comment = 'a';
--! 2200 Materialized view 'views_refused.t' doesn't exist
ALTER MATERIALIZED VIEW IF EXISTS nowhere WITH comment = 'a';
DROP MATERIALIZED VIEW t;
--! 2200 Materialized view 'views_refused.t' doesn't exist
DROP MATERIALIZED VIEW nowhere.w;
--! 2200 Materialized view 'nowhere.w' doesn't exist
DROP MATERIALIZED VIEW IF EXISTS t;
-- A view is not a table.
INSERT INTO by_v (v, k, c) VALUES ('a', 1, 1);
--! 2200 Cannot directly modify a materialized view
DELETE FROM by_v WHERE v = 'a';
--! 2200 Cannot directly modify a materialized view
BEGIN BATCH DELETE FROM by_v WHERE v = 'a' APPLY BATCH;
--! 2200 Cannot directly modify a materialized view
TRUNCATE by_v;
--! 2200 Cannot TRUNCATE materialized view directly; must truncate base table instead
ALTER TABLE by_v ADD x int;
--! 2200 Cannot use ALTER TABLE on a materialized view; use ALTER MATERIALIZED VIEW instead
ALTER TABLE IF EXISTS by_v ADD x int;
--! 2200 Cannot use ALTER TABLE on a materialized view; use ALTER MATERIALIZED VIEW instead
DROP TABLE by_v;
--! 2200 Cannot use DROP TABLE on a materialized view; use DROP MATERIALIZED VIEW instead
DROP TABLE IF EXISTS by_v;
--! 2200 Cannot use DROP TABLE on a materialized view; use DROP MATERIALIZED VIEW instead
CREATE INDEX ON by_v (c);
--! 2200 Secondary indexes on materialized views aren't supported
DESCRIBE TABLE by_v;
--! 2200 Table 'by_v' not found in keyspace 'views_refused'
DESCRIBE MATERIALIZED VIEW t;
--! 2200 Materialized view 't' not found in 'views_refused'
SELECT n FROM by_v;
--! 2200 Undefined column name n in table views_refused.by_v
SELECT * FROM by_v WHERE k = 1;
--! 2200 Cannot execute this query as it might involve data filtering and thus may have unpredictable perform
SELECT * FROM by_v WHERE c = 1;
--! 2200 PRIMARY KEY column "c" cannot be restricted as preceding column "k" is not restricted
-- The base table.
DROP TABLE t;
--! 2200 Cannot drop a table when materialized views still depend on it (by_v)
ALTER TABLE t DROP v;
--! 2200 Cannot drop column v on base table t with materialized views
ALTER TABLE t DROP n;
--! 2200 Cannot drop column n on base table t with materialized views
CREATE TABLE by_v (k int PRIMARY KEY);
--! 2200 Cannot create table 'by_v' - a materialized view with the same name already exists
CREATE TABLE IF NOT EXISTS by_v (k int PRIMARY KEY);
--! 2200 Cannot create table 'by_v' - a materialized view with the same name already exists
-- Reads that need all versions of a row, or one replica set.
SELECT context() FROM by_v;
--! 2200 context() cannot be used on a materialized view: read the base table views_refused.t instead
SELECT sibling_count() FROM by_v;
--! 2200 sibling_count() cannot be used on a materialized view: read the base table views_refused.t instead
SELECT * FROM by_v USING CONTEXT 0x00 WHERE v = 'a' AND k = 1 AND c = 1;
--! 2200 USING CONTEXT cannot be used on a materialized view: read the base table views_refused.t instead
SELECT * FROM by_v USING CONSISTENCY SERIAL WHERE v = 'a';
--! 2200 SERIAL cannot be used on a materialized view: read the base table views_refused.t instead
SELECT * FROM by_v USING CHANGES AFTER null;
--! 2200 USING CHANGES cannot be used on a materialized view: read the base table views_refused.t instead
-- The WHERE clause is evaluated once when the view is created.
CREATE MATERIALIZED VIEW w AS SELECT * FROM t WHERE k = null AND c > 0 PRIMARY KEY (c, k);
--! 2200 Invalid null value for k
-- A type can be altered unless it is in the key of a view.
CREATE TABLE places (k int PRIMARY KEY, p frozen<point>);
ALTER TYPE point ADD y int;
CREATE MATERIALIZED VIEW w AS SELECT * FROM places WHERE k > 0 AND p IS NOT NULL PRIMARY KEY (k, p);
ALTER TYPE point ADD IF NOT EXISTS y int;
ALTER TYPE point ADD z int;
--! 2200 Cannot alter type views_refused.point: it is used in the primary key of materialized view w; drop th
-- Two encodings of one value are two partition keys, but one clustering key.
CREATE TABLE prices (k decimal, c frozen<list<decimal>>, v decimal, PRIMARY KEY (k, c));
CREATE MATERIALIZED VIEW x AS SELECT * FROM prices WHERE k > 0 AND c > [] PRIMARY KEY (c, k);
--! 2200 Cannot move column k, c between the partition key and the clustering columns
CREATE MATERIALIZED VIEW x AS SELECT * FROM prices
    WHERE k IS NOT NULL AND c IS NOT NULL AND v IS NOT NULL PRIMARY KEY (k, v, c);
CREATE TABLE numbers (k varint, c int, PRIMARY KEY (k, c));
CREATE MATERIALIZED VIEW y AS SELECT * FROM numbers WHERE k > 0 AND c > 0 PRIMARY KEY (c, k);
INSERT INTO numbers (k, c) VALUES (1, 1);
INSERT INTO numbers (k, c) VALUES (blobAsVarint(0x0001), 1);
SELECT * FROM y WHERE c = 1 LIMIT 1;
--! 2200 two rows have the same key in the materialized view
