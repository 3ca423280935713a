-- ALTER TABLE adds, drops and renames columns.
CREATE TABLE t (k int, c int, v text, w int, PRIMARY KEY (k, c));
INSERT INTO t (k, c, v, w) VALUES (1, 1, 'old', 10);
ALTER TABLE t ADD x text;
SELECT * FROM t;
--> 1 | 1 | old | 10 | null
ALTER TABLE t ADD (y int, z list<int>);
ALTER TABLE t ADD s text STATIC;
ALTER TABLE t ADD a int, b int;
INSERT INTO t (k, c, x, y, z, s) VALUES (1, 2, 'new', 5, [1], 'static');
SELECT * FROM t;
--> 1 | 1 | static | null | null | old | 10 | null | null | null
--> 1 | 2 | static | null | null | null | null | new | 5 | [1]
ALTER TABLE t DROP w;
ALTER TABLE t DROP (x, y);
SELECT * FROM t;
--> 1 | 1 | static | null | null | old | null
--> 1 | 2 | static | null | null | null | [1]
SELECT w FROM t;
--! 2200 Undefined column name w in table tables_alter.t
ALTER TABLE t ADD IF NOT EXISTS v text;
ALTER TABLE t DROP IF EXISTS nowhere;
ALTER TABLE t ADD v text;
--! 2200 Column with name 'v' already exists in table tables_alter.t
ALTER TABLE t DROP nowhere;
--! 2200 Column nowhere was not found in table 'tables_alter.t'
ALTER TABLE t DROP k;
--! 2200 Cannot drop PRIMARY KEY column k
ALTER TABLE t DROP c;
--! 2200 Cannot drop PRIMARY KEY column c
ALTER TABLE t RENAME c TO cc;
ALTER TABLE t RENAME IF EXISTS nowhere TO somewhere;
SELECT k, cc, v FROM t;
--> 1 | 1 | old
--> 1 | 2 | null
ALTER TABLE t RENAME v TO vv;
--! 2200 Cannot rename non PRIMARY KEY column v
ALTER TABLE t RENAME cc TO v;
--! 2200 Cannot rename column cc to v in table 'tables_alter.t'; another column with that name already exists
ALTER TABLE t ALTER v TYPE blob;
--! 2200 Altering column types is no longer supported: in `starling shell`, run `ALTER TABLE tables_alter.t ADD v_new blob`
ALTER TABLE t ADD n nonsense;
--! 2200 Unknown type tables_alter.nonsense
ALTER TABLE t ADD n counter;
--! 2200 Cannot add a counter column to tables_alter.t: only a table created with a counter takes one
ALTER TABLE nowhere ADD n int;
--! 2200 Table 'tables_alter.nowhere' doesn't exist
ALTER TABLE IF EXISTS nowhere ADD n int;
ALTER TABLE t DROP COMPACT STORAGE;
--! 2200 Cannot DROP COMPACT STORAGE on table without COMPACT STORAGE
SELECT column_name, type, kind FROM system_schema.columns WHERE keyspace_name = 'tables_alter' AND table_name = 't';
--> a | int | regular
--> b | int | regular
--> cc | int | clustering
--> k | int | partition_key
--> s | text | static
--> v | text | regular
--> z | list<int> | regular
SELECT column_name, type FROM system_schema.dropped_columns WHERE keyspace_name = 'tables_alter' AND table_name = 't';
-->
