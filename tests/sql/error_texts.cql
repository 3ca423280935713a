-- Errors start with Cassandra's words, which applications match on, and name the right function.
CREATE TABLE t (k int, c int, n int, w text, l list<int>, v vector<float, 2>, PRIMARY KEY (k, c));
INSERT INTO t (k, c, l, v) VALUES (1, 1, [2147483647, 1], [0, 0]);
UPDATE t SET n = 'it''s' WHERE k = 1 AND c = 1;
--! 2200 Invalid STRING constant (it's) for "n" of type int: a text is not an int
SELECT * FROM t WHERE k = 1.5;
--! 2200 Invalid FLOAT constant (1.5) for "k" of type int
INSERT INTO t (k, c, w) VALUES (1, 1, 5);
--! 2200 Invalid INTEGER constant (5) for "w" of type text
INSERT INTO t (k, c, l) VALUES (1, 1, 0xab);
--! 2200 Invalid HEX constant (0xab) for "l" of type list<int>
UPDATE t SET n = 1 WHERE token(k) = 1;
--! 2200 The token function cannot be used in WHERE clauses for UPDATE statements
DELETE FROM t WHERE token(k) = 1;
--! 2200 The token function cannot be used in WHERE clauses for DELETE statements
DELETE n FROM t WHERE k = 1;
--! 2200 Range deletions are not supported for specific columns. Some clustering keys are missing: c
DELETE n FROM t WHERE k = 1 AND c > 0;
--! 2200 Range deletions are not supported for specific columns
UPDATE t SET n = 1 WHERE k = 1 AND c > 0;
--! 2200 Slice restrictions are not supported on the clustering columns in UPDATE statements
UPDATE t SET n = fromJson('dog') WHERE k = 1 AND c = 1;
--! 1400 execution of 'system.from_json[text]' failed
UPDATE t SET n = fromJson('3000000000') WHERE k = 1 AND c = 1;
--! 1400 from_json
UPDATE t SET l = fromJson('[null]') WHERE k = 1 AND c = 1;
--! 1400 null inside list<int>
SELECT log10((decimal)0) FROM t;
--! 2200 log10() takes one decimal above zero
SELECT log((varint)-1) FROM t;
--! 2200 log() takes one varint above zero
SELECT exp((decimal)1e30) FROM t;
--! 2200 exp() is out of the range of decimal
SELECT exp((varint)100000) FROM t;
--! 2200 exp() is out of the range of varint
SELECT collection_sum(l) FROM t;
--! 2200 collection_sum() is out of the range of int
SELECT similarity_cosine(v, v) FROM t;
--! 2200 similarity_cosine() takes only non-zero vectors
SELECT similarity_euclidean(v, [1.0]) FROM t;
--! 2200 similarity_euclidean() takes two vectors of the same dimensions

-- A syntax error names its position, or what was found or expected there.
SELECT
* FORM t;
--! 2000 line 2:3: expected
SELECT * FROM t WHERE k 1;
--! 2000 found `1`
SELECT * FROM t WHERE k =;
--! 2000 expected
SELECT * FROM t LIMIT many;
--! 2000 many
INSERT INTO t (k, c VALUES (1, 1);
--! 2000 VALUES
INSERT INTO t (k, c) VALUES (1, 1) USING CONTEXT;
--! 2000 expected
DELETE app.t WHERE k = 1;
--! 2000 line 1:
CREATE TABLE x (k int PRIMARY KEY;
--! 2000 expected

-- A missing value, an unknown column in a condition, and a feature that Starling lacks.
SELECT * FROM t WHERE k = ?;
--! 2200 bind
UPDATE t SET n = 1 WHERE k = 1 AND c = 1 IF nosuch = 1;
--! 2200 nosuch
CREATE TRIGGER w ON t USING 'a';
--! 2200 TRIGGER

-- A level that the statement cannot have.
SELECT * FROM t WHERE k = 1 USING CONSISTENCY ANY;
--! 2200 ANY
SELECT * FROM t WHERE k IN (1, 2) USING CONSISTENCY SERIAL;
--! 2200 SERIAL
