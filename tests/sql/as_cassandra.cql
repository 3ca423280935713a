-- Statements that Cassandra applications, migrations and tools send, with Cassandra's responses.
DROP INDEX IF EXISTS nothing;
DROP TYPE IF EXISTS nothing;
DROP MATERIALIZED VIEW IF EXISTS nothing;
DROP ROLE IF EXISTS nobody;
SELECT release_version AS v FROM system.local;
--> 5.0.0
SELECT CAST(key AS text), token(key) FROM system.local;
--> local | -7564491331177403445
SELECT count(*), max(key) FROM system.local;
--> 1 | local

CREATE TABLE steps (p int, c int, d int, v text, PRIMARY KEY (p, c, d)) WITH CLUSTERING ORDER BY (c DESC) AND ID = 5a1c395e-b41f-11e5-9f22-ba0be0483c18 AND conflict = 'lww';
INSERT INTO steps (p, c, d, v) VALUES (1, 1, 1, 'a');
INSERT INTO steps (p, c, d, v) VALUES (1, 1, 2, 'b');
SELECT d FROM steps WHERE p = 1 AND c = 1 ORDER BY d DESC;
--> 2
--> 1
SELECT d FROM steps WHERE p IN (1) AND c = 1 ORDER BY c ASC;
--> 2
--> 1
SELECT v FROM steps WHERE p = 1 AND c = 1 AND d = 1 AND token(p) > 0;
-->
SELECT v FROM steps WHERE p = 1 AND c = 1 AND d = 1 AND token(p) < 0;
--> a

-- The later statement of a batch wins, even over a delete.
BEGIN BATCH DELETE FROM steps WHERE p = 1; INSERT INTO steps (p, c, d, v) VALUES (1, 3, 1, 'new'); APPLY BATCH;
SELECT c, v FROM steps WHERE p = 1;
--> 3 | new
BEGIN BATCH INSERT INTO steps (p, c, d, v) VALUES (1, 4, 1, 'gone'); DELETE FROM steps WHERE p = 1; APPLY BATCH;
SELECT c, v FROM steps WHERE p = 1;
-->

-- Names, values and functions.
CREATE TABLE words (k int PRIMARY KEY, default int, replace inet, l list<int>, m map<int, int>, e decimal, at timestamp) WITH conflict = 'lww';
INSERT INTO words (k, default, replace, e) VALUES (1, CAST(7.9 AS int), '::ffff:1.2.3.4', -2.5);
UPDATE words USING TIMESTAMP 20 SET l = l + [1] WHERE k = 1;
UPDATE words USING TIMESTAMP 10 SET l = l + [2], m = {1: 3, 2: 4} WHERE k = 1;
SELECT default, CAST(replace AS text), l, CAST(abs(e) AS text), CAST(round(e) AS text) FROM words WHERE k = 1;
--> 7 | 1.2.3.4 | [1, 2] | 2.5 | -3
SELECT map_keys(m), map_values(m), collection_count(m), collection_sum(l) FROM words WHERE k = 1;
--> {1, 2} | [3, 4] | 2 | 3
INSERT INTO words (k, at) VALUES (2, '2024-1-5 9:30');
SELECT CAST(at AS text), CAST(replace AS text) FROM words WHERE k = 2;
--> 2024-01-05T09:30:00.000Z | null
SELECT CAST(at AS bigint) FROM words WHERE k = 2;
--> 1704447000000
UPDATE words USING TIMESTAMP 30 SET m[2] = 5 WHERE k = 1;
SELECT writetime(m[1]), writetime(m[2]), writetime(m[3]), ttl(m[1]), maxwritetime(m) FROM words WHERE k = 1;
--> 10 | 30 | null | null | 30
SELECT token(1), system.token(k) FROM words WHERE k = 1;
--> -4069959284402364209 | -4069959284402364209
SELECT k FROM words WHERE token(k) < token(2);
--> 1
CREATE TABLE tuples (k int, c tuple<int>, PRIMARY KEY (k, c)) WITH conflict = 'lww';
INSERT INTO tuples (k, c) VALUES (1, (1));
SELECT k FROM tuples WHERE k = 1 AND c = (1);
--> 1
SELECT k FROM tuples WHERE k = 1 AND c IN ((1), (2));
--> 1

-- Each collection element has a separate write time.
CREATE TABLE each_time (k int PRIMARY KEY, s set<int>, m map<text, int>) WITH conflict = 'lww';
UPDATE each_time USING TIMESTAMP 200 SET s = s + {5, -1} WHERE k = 1;
UPDATE each_time USING TIMESTAMP 300 SET s = s + {3} WHERE k = 1;
SELECT writetime(s), maxwritetime(s), writetime(m) FROM each_time WHERE k = 1;
--> [200, 300, 200] | 300 | null
UPDATE each_time USING TIMESTAMP 400 SET m = m + {'a': 1, 'b': 2} WHERE k = 1;
SELECT writetime(s[1..3]), writetime(s[..0]), writetime(s[7..]), writetime(m['b'..]), ttl(m['a'..'b']) FROM each_time WHERE k = 1;
--> [300] | [200] | null | [400] | [null, null]
