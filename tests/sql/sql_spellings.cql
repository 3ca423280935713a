-- The SQL spellings of docs/from-sql.md leave valid CQL alone, and are stored as CQL.

-- A user's type hides SQL's name
CREATE TYPE datetime (day date, hour integer);
CREATE TYPE static (a int);
CREATE TABLE kinds (a integer PRIMARY KEY, b datetime, c map<numeric, frozen<datetime>>, d list<double precision>, e real, f varchar(1), g tuple<bool, bytea>);
SELECT type FROM system_schema.columns WHERE keyspace_name = 'sql_spellings' AND table_name = 'kinds';
--> int
--> datetime
--> map<decimal, frozen<datetime>>
--> list<double>
--> double
--> text
--> frozen<tuple<boolean, blob>>
ALTER TABLE kinds ADD h sql_spellings.integer;
--! 2200 Unknown type
SELECT CAST(1.234 AS numeric(3,1));
--! 2000 expected `)`

-- The new keywords remain names
CREATE TABLE database (show int, between int, integer int, precision double, PRIMARY KEY (show, between));
ALTER TABLE database ADD column int STATIC;
ALTER TABLE database DROP column;
ALTER TABLE database ADD column static;
ALTER TABLE database DROP column USING TIMESTAMP 1;
ALTER TABLE database ADD column double precision;
ALTER TABLE database DROP COLUMN IF EXISTS column;
ALTER TABLE database RENAME COLUMN show TO column;
ALTER TABLE database RENAME column TO show;
ALTER TABLE database ADD COLUMN column set<int>;
INSERT INTO database (show, between, integer, column) VALUES (1, 2, 3, {4}), (1, 5, 6, {7});
SELECT (integer) - 1, column FROM database WHERE between BETWEEN 2 AND 4 AND show = 1;
--> 2 | {4}
UPDATE database SET precision = 1 WHERE show = 1 AND between = 2 IF integer BETWEEN 4 AND 5;
--> false | 3
SELECT key;
--! 2000 expected FROM

-- A view stores its filter as text, which earlier releases must parse
CREATE MATERIALIZED VIEW few AS SELECT * FROM database WHERE show <> 0 AND between BETWEEN 1 AND CAST(3 AS integer) PRIMARY KEY (between, show);
SELECT where_clause FROM system_schema.views WHERE keyspace_name = 'sql_spellings';
--> show != 0 AND between >= 1 AND between <= CAST(3 AS int)

-- Several rows
CREATE TABLE t (k int PRIMARY KEY, v text);
INSERT INTO t (k, v) VALUES (2, 'a'), (3, 'b'), (1 + 1, 'c');
--! 2200 rows 1 and 3 of VALUES have the same primary key
INSERT INTO t (k, v) VALUES (1, 'a'), (2, 5);
--! 2200 Invalid INTEGER constant
INSERT INTO t (k, v) VALUES (1, 'a'), (2);
--! 2000 one value for each column in row 2
INSERT INTO t (k) VALUES (1), (2) IF NOT EXISTS;
--! 2000 only one row
INSERT INTO t (k) VALUES (1) USING TTL 5, (2);
--! 2000 only after the last row
BEGIN BATCH INSERT INTO t (k) VALUES (1), (2) APPLY BATCH;
--! 2000 one INSERT for each row
SELECT k FROM t;
-->
INSERT INTO t (k, v) VALUES (1, 'a'), (2, 'b') USING TTL 9000 AND CONSISTENCY ALL;
SELECT count(ttl(v)) FROM t;
--> 2
SELECT context() FROM t WHERE k = 1;
--@ c
INSERT INTO t (k, v) VALUES (1, 'A') USING CONTEXT $c, (2, 'B');
SELECT v FROM t WHERE k IN (1, 2);
--> A
--> B
--> b
CREATE TABLE ids (k uuid PRIMARY KEY);
INSERT INTO ids (k) VALUES (uuid()), (uuid());
SELECT count(*) FROM ids;
--> 2
