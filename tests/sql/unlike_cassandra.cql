-- The behaviour that DIFFERENCES.md describes.

-- UPDATE writes a whole row
CREATE TABLE rows (k int PRIMARY KEY, a text, b text);
INSERT INTO rows (k, a, b) VALUES (1, 'a', 'b');
SELECT context() FROM rows WHERE k = 1;
--@ c
UPDATE rows USING CONTEXT $c SET a = 'A' WHERE k = 1;
SELECT a, b FROM rows WHERE k = 1;
--> A | b

-- DELETE removes only what was read
CREATE TABLE gone (k int PRIMARY KEY, v text);
INSERT INTO gone (k, v) VALUES (1, 'seen');
SELECT context() FROM gone WHERE k = 1;
--@ c
INSERT INTO gone (k, v) VALUES (1, 'unseen');
DELETE FROM gone USING CONTEXT $c WHERE k = 1;
SELECT v FROM gone WHERE k = 1;
--> unseen
DELETE FROM gone WHERE k = 1;
SELECT v FROM gone WHERE k = 1;
-->

-- Static columns have separate siblings
CREATE TABLE rooms (room text, n int, said text, topic text STATIC, PRIMARY KEY (room, n));
INSERT INTO rooms (room, n, said, topic) VALUES ('a', 1, 'hi', 'tea');
UPDATE rooms USING CONTEXT null SET topic = 'milk' WHERE room = 'a';
SELECT n, said, topic FROM rooms WHERE room = 'a';
--> 1 | hi | milk
SELECT DISTINCT room, topic FROM rooms;
--> a | milk
--> a | tea
SELECT DISTINCT context(), topic FROM rooms WHERE room = 'a';
--@ c
UPDATE rooms USING CONTEXT $c SET topic = 'tea and milk' WHERE room = 'a';
SELECT DISTINCT topic FROM rooms WHERE room = 'a';
--> tea and milk

-- Timestamps
CREATE TABLE times (k int PRIMARY KEY, v text);
INSERT INTO times (k, v) VALUES (1, 'x') USING TIMESTAMP 5;
--! 2200 TIMESTAMP

-- Merge tables
CREATE TABLE merged (k int PRIMARY KEY, v text, s set<int>) WITH conflict = 'merge';
INSERT INTO merged (k, v) VALUES (1, 'first');
INSERT INTO merged (k, v) VALUES (1, 'second');
SELECT v, conflicts(v) FROM merged WHERE k = 1;
--> second | []
SELECT context() FROM merged WHERE k = 1;
--@ c
UPDATE merged USING CONTEXT $c SET v = 'a', s = {1} WHERE k = 1;
UPDATE merged USING CONTEXT $c SET v = 'b', s = {2} WHERE k = 1;
SELECT v, conflicts(v), s FROM merged WHERE k = 1;
--> b | [a] | {1, 2}
UPDATE merged USING TIMESTAMP 5 SET v = 'c' WHERE k = 1;
--! 2200 USING TIMESTAMP is not allowed

-- Counters
CREATE TABLE counts (k int PRIMARY KEY, n counter, name text);
UPDATE counts SET n = n + 5, name = 'tea' WHERE k = 1;
BEGIN BATCH DELETE n FROM counts WHERE k = 1; DELETE FROM counts WHERE k = 2; APPLY BATCH;
BEGIN UNLOGGED BATCH UPDATE counts SET n = n + 1 WHERE k = 1; UPDATE merged SET v = 'c' WHERE k = 1; APPLY BATCH;
SELECT n, name FROM counts WHERE k = 1;
--> 1 | tea
UPDATE counts SET n = n + 9223372036854775807 WHERE k = 1;
--! 2200 out of the range of bigint

-- Last-write-wins tables
CREATE TABLE cells (k int PRIMARY KEY, v text, w text) WITH conflict = 'lww';
INSERT INTO cells (k, v, w) VALUES (1, 'new', 'w') USING TIMESTAMP 20;
UPDATE cells USING TIMESTAMP 10 SET v = 'old' WHERE k = 1;
SELECT v, w, writetime(v) FROM cells WHERE k = 1;
--> new | w | 20
DELETE FROM cells USING TIMESTAMP 20 WHERE k = 1;
SELECT v FROM cells WHERE k = 1;
-->
INSERT INTO cells (k) VALUES (1) USING TIMESTAMP 9000000000000000000;
--! 2200 future_max
INSERT INTO cells (k) VALUES (1) USING CONTEXT 0x00;
--! 2200 lww
DELETE FROM cells WHERE k = 1 RETURNING *;
--! 2200 lww

-- Batches
CREATE TABLE baskets (who text, item text, n int, PRIMARY KEY (who, item));
BEGIN BATCH INSERT INTO baskets (who, item, n) VALUES ('alice', 'tea', 1); INSERT INTO baskets (who, item, n) VALUES ('alice', 'milk', 2); APPLY BATCH;
SELECT item, n FROM baskets WHERE who = 'alice';
--> milk | 2
--> tea | 1
CREATE TABLE totals (who text PRIMARY KEY, n int) WITH conflict = 'lww';
BEGIN BATCH INSERT INTO baskets (who, item, n) VALUES ('carol', 'tea', 3); INSERT INTO totals (who, n) VALUES ('carol', 3); APPLY BATCH;
SELECT n FROM totals WHERE who = 'carol';
--> 3
BEGIN UNLOGGED BATCH INSERT INTO baskets (who, item, n) VALUES ('bob', 'x', 1); DELETE FROM baskets WHERE who = 'alice'; APPLY BATCH;
SELECT item FROM baskets WHERE who = 'alice';
-->
SELECT item FROM baskets WHERE who = 'bob';
--> x
BEGIN COUNTER BATCH UPDATE baskets SET n = 1 WHERE who = 'bob' AND item = 'x'; APPLY BATCH;
--! 2200 non-counter statement in a counter batch

-- Conditional statements
CREATE TABLE owners (k int PRIMARY KEY, who text);
INSERT INTO owners (k, who) VALUES (1, 'alice');
INSERT INTO owners (k, who) VALUES (1, 'bob');
UPDATE owners SET who = 'carol' WHERE k = 1 IF who = 'bob';
--> false | bob
UPDATE owners SET who = 'carol' WHERE k = 1 IF who IN ('alice', 'bob');
--> true
SELECT who, sibling_count() FROM owners USING CONSISTENCY LOCAL_SERIAL WHERE k = 1;
--> carol | 1

-- Durability, hinted handoff and tombstones
CREATE TABLE levels (k int PRIMARY KEY, v text);
INSERT INTO levels (k, v) VALUES (1, 'x') USING CONSISTENCY ANY;
SELECT v FROM levels WHERE k = 1;
--> x
SELECT v FROM levels USING CONSISTENCY ANY WHERE k = 1;
--! 2200 ANY

-- CQL extensions
CREATE TABLE own (k int PRIMARY KEY, v text);
SELECT sibling_count(), k, v, context() FROM own USING CONSISTENCY ONE WHERE k = 7;
--@ n
INSERT INTO own (k, v) VALUES (7, 'x') RETURNING sibling_count(), v;
--> 1 | x

-- Reads
CREATE TABLE numbers (p int, c int, n int, PRIMARY KEY (p, c));
INSERT INTO numbers (p, c, n) VALUES (1, 1, 2147483647);
INSERT INTO numbers (p, c, n) VALUES (2, 1, 1);
SELECT sum(n) FROM numbers;
--! 2200 out of the range of int
SELECT p, n FROM numbers WHERE p IN (2, 1, 2) AND c = 1;
--> 1 | 2147483647
--> 2 | 1
SELECT p FROM numbers WHERE p IN (1, 2) ORDER BY c LIMIT 1;
--> 1

-- Arithmetic, functions and JSON
CREATE TABLE sums (k int PRIMARY KEY, n int, at timestamp);
INSERT INTO sums (k, n, at) VALUES (1, 2 * (3 + 4), '2020-01-31' + 1mo);
SELECT n / 4, -n, 5, CAST(n * 1.5 AS text), CAST(at AS date) FROM sums WHERE k = 3 - 2;
--> 3 | -14 | 5 | 21.0 | 2020-02-29
SELECT n + 2147483647 FROM sums;
--! 1400 out of the range of int
SELECT n / 0 FROM sums;
--! 1400 division by zero
INSERT INTO sums JSON '{"k": 2, "at": 1000}';
SELECT JSON k, at FROM sums WHERE k = 2;
--> {"k": 2, "at": "1970-01-01 00:00:01.000Z"}

-- Filtering and grouping
CREATE TABLE notes (k int, c int, v text, PRIMARY KEY (k, c));
INSERT INTO notes (k, c, v) VALUES (1, 1, 'old');
INSERT INTO notes (k, c, v) VALUES (1, 1, 'new');
INSERT INTO notes (k, c, v) VALUES (1, 2, 'new');
SELECT c, v FROM notes WHERE v = 'new' ALLOW FILTERING;
--> 1 | new
--> 2 | new
SELECT k, count(*) FROM notes GROUP BY k;
--> 1 | 2

-- Secondary indexes
CREATE TABLE spans (k int, c int, n int, tags text, PRIMARY KEY (k, c));
INSERT INTO spans (k, c, n, tags) VALUES (1, 1, 5, 'error,http');
INSERT INTO spans (k, c, n, tags) VALUES (1, 2, 5, 'http');
CREATE INDEX ON spans (n) USING 'sai';
CREATE CUSTOM INDEX ON spans (tags) USING 'org.apache.cassandra.index.sasi.SASIIndex'
    WITH OPTIONS = {'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.DelimiterAnalyzer'};
SELECT c FROM spans WHERE n IN (4, 5) AND tags = 'error';
--> 1
SELECT c FROM spans WHERE k = 1 AND n = 5 ORDER BY c DESC;
--! 2200 ORDER BY with 2ndary indexes is not supported
SELECT c FROM spans WHERE k = 1 AND n = 5 ORDER BY c DESC ALLOW FILTERING;
--> 2
--> 1
SELECT c FROM spans WHERE tags LIKE '%ror';
--! 2200 use ALLOW FILTERING
CREATE INDEX ON spans (n) USING 'StorageAttachedIndex' WITH OPTIONS = {'optimize_for': 'recall'};
--! 2200 is a duplicate of existing index spans_n_idx

-- Vector search
CREATE TABLE embeddings (k int PRIMARY KEY, n int, v vector<float, 2>);
CREATE INDEX ON embeddings (v) USING 'sai';
INSERT INTO embeddings (k, n, v) VALUES (1, 1, [1, 0]);
INSERT INTO embeddings (k, n, v) VALUES (2, 1, [0, 0]);
INSERT INTO embeddings (k, n, v) VALUES (3, 2, [1, 1]);
SELECT k FROM embeddings USING CONSISTENCY QUORUM WHERE n = 1
    ORDER BY v ANN OF [1, 1] LIMIT 3 ALLOW FILTERING;
--> 1

-- Values and literals
CREATE TABLE words (k int PRIMARY KEY, flag boolean, at timestamp);
INSERT INTO words (k, at) VALUES (1, '2020-01-01 00:00:00');
SELECT at FROM words WHERE k = 1;
INSERT INTO words (k, at) VALUES (1, '2020-01-01 00:00:00 CET');
INSERT INTO words (k, at) VALUES (1, '2020-01-01 00:00:00 BST');
--! 2200 BST

-- User-defined types
CREATE TYPE pair (a int, b int);
CREATE TABLE pairs (k frozen<pair> PRIMARY KEY);
INSERT INTO pairs (k) VALUES ({a: 1, b: null});
SELECT token(k) FROM pairs WHERE k = {a: 1};
--> 4531519027892390829
CREATE TYPE "a-b" (a int);
--! 2200 alphanumeric

-- Table options
CREATE TABLE options (k int PRIMARY KEY, v text) WITH gc_grace_seconds = 5 AND compression = {'class': 'ZstdCompressor'};
SELECT gc_grace_seconds, compression FROM system_schema.tables WHERE keyspace_name = 'unlike_cassandra' AND table_name = 'options';
--> 5 | {'chunk_length_in_kb': '16', 'class': 'org.apache.cassandra.io.compress.ZstdCompressor'}
CREATE TABLE compact (k int PRIMARY KEY, v text) WITH COMPACT STORAGE;
SELECT flags FROM system_schema.tables WHERE keyspace_name = 'unlike_cassandra' AND table_name = 'compact';
--> {compound}
ALTER TABLE compact DROP COMPACT STORAGE;
INSERT INTO compact (k) VALUES (1);
SELECT * FROM compact;
--> 1 | null
DROP TABLE compact;

-- Speculative retry
CREATE TABLE hedged (k int PRIMARY KEY) WITH speculative_retry = '99PERCENTILE';
SELECT speculative_retry FROM system_schema.tables WHERE keyspace_name = 'unlike_cassandra' AND table_name = 'hedged';
--> 99p
ALTER TABLE hedged WITH speculative_retry = 'MIN(50ms,95p)';
SELECT speculative_retry FROM system_schema.tables WHERE keyspace_name = 'unlike_cassandra' AND table_name = 'hedged';
--> 95p

-- Dropped columns
CREATE TABLE altered (k int PRIMARY KEY, v text);
INSERT INTO altered (k, v) VALUES (1, 'old');
ALTER TABLE altered DROP v;
ALTER TABLE altered ADD (v int, w text);
SELECT v, w FROM altered WHERE k = 1;
--> null | null
ALTER TABLE altered WITH conflict = 'siblings';
--! 2300 fixed when a table is created
TRUNCATE altered;
SELECT k FROM altered WHERE k = 1;
-->

-- Roles and permissions
LIST ROLES;
--! 2200 there are no roles yet
DROP ROLE IF EXISTS someone;

-- DESCRIBE, tracing and system tables
DESCRIBE TABLE nowhere;
--! 2200 'nowhere' not found in keyspace
DESCRIBE TYPES;
--> unlike_cassandra | type | pair
SELECT state FROM system_views.nodes LIMIT 1;
--> up
SELECT count(*) FROM system_views.conflicts;
--! 2200 not supported yet

-- Features that are not planned
CREATE AGGREGATE total (int) SFUNC plus STYPE int;
--! 2200 there are no user-defined aggregates

-- Features that are not implemented yet
CREATE TABLE secrets (k int PRIMARY KEY, v text MASKED WITH DEFAULT);
--! 2200 not supported yet
