-- A table with COMPACT STORAGE has no row markers, and Cassandra's restrictions.
CREATE TABLE dense (k int, c int, e text, v int, PRIMARY KEY (k, c, e)) WITH COMPACT STORAGE AND CLUSTERING ORDER BY (c DESC, e ASC);
CREATE TABLE bare (k int, c text, PRIMARY KEY (k, c)) WITH COMPACT STORAGE;
CREATE TABLE hits (k int, c int, n counter, PRIMARY KEY (k, c)) WITH COMPACT STORAGE;
SELECT table_name, flags FROM system_schema.tables WHERE keyspace_name = 'compact_storage';
--> bare | {dense}
--> dense | {compound, dense}
--> hits | {counter, dense}
CREATE TABLE flat (k int PRIMARY KEY, a int, b frozen<set<int>>) WITH COMPACT STORAGE;
CREATE TABLE bad (k int PRIMARY KEY) WITH COMPACT STORAGE;
--! 2200 No definition found that is not part of the PRIMARY KEY
CREATE TABLE bad (k int, c int, a int, b int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE;
--! 2200 allows no more than one column not part of the PRIMARY KEY (got: a, b)
CREATE TABLE bad (k int, c int, a int STATIC, PRIMARY KEY (k, c)) WITH COMPACT STORAGE;
--! 2200 Static columns are not supported in COMPACT STORAGE tables
CREATE TABLE bad (k int PRIMARY KEY, a set<int>) WITH COMPACT STORAGE;
--! 2200 Non-frozen collections and UDTs are not supported with COMPACT STORAGE
ALTER TABLE hits WITH "compact storage" = false;
--! 2000 Unknown property
INSERT INTO dense (k, c, e) VALUES (1, 1, 'a');
--! 2200 Column v is mandatory for this COMPACT STORAGE table
INSERT INTO dense (k, c, v) VALUES (2, 1, 1);
--! 2200 Some clustering keys are missing: e
INSERT INTO dense (k, c, e, v) VALUES (1, 1, 'a', null);
INSERT INTO dense JSON '{"k": 1, "c": 2, "e": "a"}';
INSERT INTO dense JSON '{"k": 1, "c": 2, "e": "b"}' DEFAULT UNSET;
INSERT INTO dense (k, c, e, v) VALUES (1, 3, 'a', 3) USING TTL 1000;
INSERT INTO dense (k, c, e, v) VALUES (1, 4, 'a', 4);
DELETE v FROM dense WHERE k = 1 AND c = 4 AND e = 'a' IF v = 4;
--> true
SELECT * FROM dense WHERE k = 1;
--> 1 | 3 | a | 3
INSERT INTO bare (k, c) VALUES (1, 'a');
SELECT * FROM bare;
--> 1 | a
UPDATE hits SET n = n + 2 WHERE k = 1 AND c = 1;
SELECT n FROM hits;
--> 2
INSERT INTO flat (k) VALUES (1);
--! 2200 Column a or b is mandatory for this COMPACT STORAGE table
INSERT INTO flat (k, a) VALUES (1, 1) IF NOT EXISTS;
--> true
INSERT INTO flat (k, a) VALUES (1, 2) IF NOT EXISTS;
--> false | 1 | 1 | null
UPDATE flat SET a = null WHERE k = 1 IF EXISTS;
--> true
BEGIN BATCH INSERT INTO flat (k, a) VALUES (2, 2) INSERT INTO flat (k, a) VALUES (3, null) APPLY BATCH;
INSERT INTO flat (k, b) VALUES (2, {2});
SELECT * FROM flat;
--lww> 2 | 2 | {2}
--siblings> 2 | null | {2}
--siblings> 2 | 2 | null
CREATE INDEX ON dense (c);
--! 2200 Secondary indexes are not supported on PRIMARY KEY columns in COMPACT STORAGE tables
CREATE INDEX ON dense (v);
--! 2200 Secondary indexes are not supported on compact value column of COMPACT STORAGE tables
CREATE INDEX ON flat (a);
ALTER TABLE flat ADD z int;
--! 2200 Cannot add new column to a COMPACT STORAGE table
ALTER TABLE flat DROP b;
ALTER TABLE dense DROP v;
--! 2200 Cannot drop the last column outside the PRIMARY KEY of a COMPACT STORAGE table
ALTER TABLE dense RENAME e TO f;
ALTER TABLE dense WITH comment = 'still compact';
ALTER TABLE dense DROP COMPACT STORAGE;
ALTER TABLE dense DROP COMPACT STORAGE;
--! 2200 Cannot DROP COMPACT STORAGE on table without COMPACT STORAGE
ALTER TABLE dense ADD z int;
INSERT INTO dense (k, c, f) VALUES (1, 5, 'a');
SELECT * FROM dense WHERE k = 1;
--> 1 | 5 | a | null | null
--> 1 | 3 | a | 3 | null
