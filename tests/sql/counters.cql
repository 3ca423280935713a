-- A table with a counter is a merge table, although the default mode is siblings.
CREATE TABLE t (k int, c int, hits counter, misses counter, PRIMARY KEY (k, c));
SELECT conflict, flags FROM system_schema.tables WHERE keyspace_name = 'counters';
--> merge | {compound, counter}
SELECT type FROM system_schema.columns
    WHERE keyspace_name = 'counters' AND table_name = 't' AND column_name = 'hits';
--> counter
UPDATE t SET hits = hits + 1 WHERE k = 1 AND c = 1;
UPDATE t SET hits = hits + 10, misses = misses - 3 WHERE k = 1 AND c = 1;
UPDATE t SET hits += 5, misses -= -1 WHERE k = 1 AND c IN (2, 3);
UPDATE t SET hits = hits + 0 WHERE k = 1 AND c = 4;
SELECT * FROM t;
--> 1 | 1 | 11 | -3
--> 1 | 2 | 5 | 1
--> 1 | 3 | 5 | 1
--> 1 | 4 | 0 | null
SELECT sum(hits), max(misses), count(misses), avg(hits) FROM t;
--> 21 | 1 | 3 | 5
SELECT hits + 1, CAST(hits AS text), ttl(hits) FROM t WHERE hits > 5 ALLOW FILTERING;
--> 12 | 11 | null
SELECT JSON * FROM t WHERE k = 1 AND c = 1;
--> {"k": 1, "c": 1, "hits": 11, "misses": -3}
UPDATE t SET hits += 1 WHERE k = 1 AND c = 1 RETURNING hits, misses;
--> 12 | -3

-- A deleted counter starts again at zero, after any kind of DELETE.
DELETE misses FROM t WHERE k = 1 AND c = 1;
DELETE FROM t WHERE k = 1 AND c = 2;
DELETE FROM t WHERE k = 1 AND c > 2;
SELECT * FROM t;
--> 1 | 1 | 12 | null
UPDATE t SET hits += 1, misses += 1 WHERE k = 1 AND c IN (1, 2, 3);
SELECT c, hits, misses FROM t;
--> 1 | 13 | 1
--> 2 | 1 | 1
--> 3 | 1 | 1
DELETE FROM t WHERE k = 1;
DELETE FROM t WHERE k = 1;
UPDATE t SET hits += 2 WHERE k = 1 AND c = 1;
SELECT * FROM t;
--> 1 | 1 | 2 | null
TRUNCATE t;

-- A counter has the range of a bigint.
UPDATE t SET hits += 9223372036854775807, misses -= 9223372036854775807 WHERE k = 2 AND c = 1;
UPDATE t SET hits += 1 WHERE k = 2 AND c = 1;
--! 2200 counter hits would be out of the range of bigint
UPDATE t SET hits -= 1, misses -= 2 WHERE k = 2 AND c = 1;
--! 2200 counter misses would be out of the range of bigint
UPDATE t SET misses -= 1 WHERE k = 2 AND c = 1 RETURNING hits, misses;
--> 9223372036854775807 | -9223372036854775808
DELETE FROM t WHERE k = 2;
UPDATE t SET hits += 9223372036854775807 WHERE k = 2 AND c = 1 RETURNING hits;
--> 9223372036854775807

-- Counters can be static, and can share a table and a statement with ordinary columns.
CREATE TABLE mixed (k int, c int, total counter STATIC, n counter, v text, PRIMARY KEY (k, c));
INSERT INTO mixed (k, c, v) VALUES (1, 1, 'inserted');
UPDATE mixed SET total += 1, n += 1 WHERE k = 1 AND c = 1;
UPDATE mixed SET total += 1, n += 1, v = 'updated' WHERE k = 1 AND c = 2;
UPDATE mixed SET total += 10 WHERE k = 1;
INSERT INTO mixed (k, c, v) VALUES (1, 1, 'again');
SELECT c, total, n, v, conflicts(v) FROM mixed;
--> 1 | 12 | 1 | again | []
--> 2 | 12 | 1 | updated | []
ALTER TABLE mixed DROP n;
ALTER TABLE mixed ADD clicks counter;
UPDATE mixed SET clicks += 1 WHERE k = 1 AND c = 1 RETURNING clicks;
--> 1

-- Counters ignore a context: two increments with the same context both count.
SELECT context() FROM mixed WHERE k = 1 AND c = 1;
--@ seen
UPDATE mixed USING CONTEXT $seen SET clicks += 1, v = 'a' WHERE k = 1 AND c = 1;
UPDATE mixed USING CONTEXT $seen SET clicks += 1, v = 'b' WHERE k = 1 AND c = 1;
SELECT clicks, v, conflicts(v) FROM mixed WHERE k = 1 AND c = 1;
--> 3 | b | [a]

-- Batches.
CREATE TABLE plain (k int PRIMARY KEY, n bigint) WITH conflict = 'merge';
BEGIN COUNTER BATCH
    UPDATE t SET hits += 1 WHERE k = 3 AND c = 1
    UPDATE t SET hits += 2 WHERE k = 3 AND c = 1
    UPDATE t SET hits += 4 WHERE k = 4 AND c = 1
APPLY BATCH;
BEGIN UNLOGGED BATCH
    DELETE FROM t WHERE k = 4 AND c = 1
    UPDATE t SET hits += 8 WHERE k = 4 AND c = 1
    UPDATE plain SET n = 1 WHERE k = 1
APPLY BATCH;
BEGIN BATCH UPDATE t SET hits += 1 WHERE k = 3 AND c = 1 APPLY BATCH;
--! 2200 Cannot include a counter statement in a logged batch
BEGIN BATCH UPDATE plain SET n = 2 WHERE k = 1 UPDATE t SET hits += 1 WHERE k = 3 AND c = 1 APPLY BATCH;
--! 2200 Cannot include a counter statement in a logged batch
BEGIN COUNTER BATCH UPDATE plain SET n = 2 WHERE k = 1 APPLY BATCH;
--! 2200 Cannot include non-counter statement in a counter batch

-- Refused writes.
UPDATE t SET hits = 5 WHERE k = 3 AND c = 1;
--! 2200 Cannot set the value of counter column hits (counters can only be incremented/decremented, not set)
UPDATE t SET hits = null WHERE k = 3 AND c = 1;
--! 2200 Cannot set the value of counter column hits (counters can only be incremented/decremented, not set)
UPDATE t SET hits = hits + null WHERE k = 3 AND c = 1;
--! 2200 Invalid null value for counter increment/decrement
UPDATE t SET hits = hits + 1.5 WHERE k = 3 AND c = 1;
--! 2200 Invalid FLOAT constant (1.5) for "hits" of type counter
UPDATE t SET hits = misses + 1 WHERE k = 3 AND c = 1;
--! 2000 expected `hits`, the column that is set, found `misses`
UPDATE t USING TTL 10 SET hits += 1 WHERE k = 3 AND c = 1;
--! 2200 Cannot provide custom TTL for counter updates
UPDATE t USING TIMESTAMP 10 SET hits += 1 WHERE k = 3 AND c = 1;
--! 2200 USING TIMESTAMP is not allowed
INSERT INTO t (k, c, hits) VALUES (3, 1, 1);
--! 2200 INSERT statements are not allowed on counters, use UPDATE instead
INSERT INTO t JSON '{"k": 3, "c": 1, "hits": 1}';
--! 2200 INSERT statements are not allowed on counters, use UPDATE instead
UPDATE plain SET n = n + 1 WHERE k = 1;
--! 2200 Invalid operation (n = n + …) for column n of type bigint
SELECT conflicts(hits) FROM t;
--! 2200 conflicts() takes one column of a merge table that is neither a key nor a counter
SELECT k, hits FROM t WHERE k IN (3, 4);
--> 3 | 3
--> 4 | 8
SELECT n FROM plain;
--> 1

-- Refused definitions.
CREATE TABLE bad (k int PRIMARY KEY, n counter) WITH conflict = 'lww';
--! 2200 a table with a counter has conflict = 'merge', not 'lww'
CREATE TABLE bad (k int PRIMARY KEY, n counter) WITH conflict = 'siblings';
--! 2200 a table with a counter has conflict = 'merge', not 'siblings'
CREATE TABLE bad (k int PRIMARY KEY, n counter) WITH default_time_to_live = 10;
--! 2200 Cannot set default_time_to_live on a table with counters
ALTER TABLE t WITH default_time_to_live = 10;
--! 2200 Cannot set default_time_to_live on a table with counters
CREATE TABLE bad (k counter PRIMARY KEY);
--! 2200 counter type is not supported for PRIMARY KEY column 'k'
CREATE TABLE bad (k int, c counter, PRIMARY KEY (k, c));
--! 2200 counter type is not supported for PRIMARY KEY column 'c'
CREATE TABLE bad (k int PRIMARY KEY, n set<counter>);
--! 2200 Counters are not allowed inside collections, tuples or user-defined types: set<counter>
CREATE TABLE bad (k int PRIMARY KEY, n map<int, counter>);
--! 2200 Counters are not allowed inside collections, tuples or user-defined types: map<int, counter>
CREATE TABLE bad (k int PRIMARY KEY, n tuple<int, counter>);
--! 2200 Counters are not allowed inside collections, tuples or user-defined types: tuple<int, counter>
CREATE TABLE bad (k int PRIMARY KEY, n vector<counter, 2>);
--! 2200 Counters are not allowed inside collections, tuples or user-defined types: vector<counter, 2>
CREATE TABLE bad (k int PRIMARY KEY, n frozen<counter>);
--! 2200 frozen<counter>
CREATE TABLE bad (k int PRIMARY KEY, n frozen<bigint>);
--! 2000 frozen<> is only allowed on collections and tuples (got bigint)
CREATE TYPE bad (n counter);
--! 2200 Counters are not allowed inside collections, tuples or user-defined types: counter
ALTER TABLE plain ADD hits counter;
--! 2200 Cannot add a counter column to counters.plain: only a table created with a counter takes one
-- Each row that IN names increments a static counter. Functions, casts and hints know counters.
CREATE TABLE ballots (poll int, choice int, total counter STATIC, n counter, PRIMARY KEY (poll, choice));
UPDATE ballots SET n = n + (counter)1, total = total + 1 WHERE poll = 1 AND choice IN (1, 2, 2);
SELECT choice, n, total FROM ballots WHERE poll = 1;
--> 1 | 1 | 2
--> 2 | 1 | 2
SELECT counter_as_blob(n), blobAsCounter(0x0000000000000003), CAST(n AS counter), (counter)4, abs(n) FROM ballots LIMIT 1;
--> 0x0000000000000001 | 3 | 1 | 4 | 1
SELECT CAST(choice AS counter) FROM ballots;
--! 2200 int cannot be cast to counter
