-- ALLOW FILTERING and GROUP BY, on a siblings table and on a last-write-wins table.

CREATE TABLE versions (k int, c int, d int, v text, w int, l list<int>, s set<text>, m map<text, int>, f frozen<set<int>>, PRIMARY KEY (k, c, d)) WITH conflict = 'siblings';
INSERT INTO versions (k, c, d, v, w, l, s, m, f) VALUES (1, 1, 1, 'a', 10, [1, 2], {'x', 'y'}, {'p': 1}, {1});
INSERT INTO versions (k, c, d, v, w, l, s, m, f) VALUES (1, 2, 1, 'b', 20, [2, 3], {'y', 'z'}, {'q': 1, 'p': 2}, {1, 2});
INSERT INTO versions (k, c, d, v) VALUES (1, 2, 2, 'c');
INSERT INTO versions (k, c, d, w) VALUES (2, 1, 1, 10);
-- Filters on any combination of columns.
SELECT k, c, d FROM versions WHERE w = 10 ALLOW FILTERING;
--> 1 | 1 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM versions WHERE w > 10 AND v < 'c' ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM versions WHERE w IN (10, 20) ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM versions WHERE d = 1 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM versions WHERE k = 1 AND d = 1 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
SELECT k, c, d FROM versions WHERE k = 1 AND c > 1 AND d = 2 ALLOW FILTERING;
--> 1 | 2 | 2
SELECT k, c, d FROM versions WHERE k > 1 ALLOW FILTERING;
--> 2 | 1 | 1
SELECT k, c, d FROM versions WHERE k = 1 AND c = 1 AND d = 1 AND v = 'b' ALLOW FILTERING;
-->
-- Filters on the contents of collections.
SELECT k, c, d FROM versions WHERE l CONTAINS 2 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
SELECT k, c, d FROM versions WHERE s CONTAINS 'y' AND s CONTAINS 'z' ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM versions WHERE m CONTAINS KEY 'q' AND m['p'] = 2 ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM versions WHERE f = {2, 1} ALLOW FILTERING;
--> 1 | 2 | 1
-- LIMIT, ORDER BY and aggregates apply to the rows that pass the filter.
SELECT c, d FROM versions WHERE k = 1 AND w >= 10 ORDER BY c DESC LIMIT 1 ALLOW FILTERING;
--> 2 | 1
SELECT k, v FROM versions WHERE c = 1 PER PARTITION LIMIT 1 ALLOW FILTERING;
--> 1 | a
--> 2 | null
SELECT count(*), sum(w) FROM versions WHERE v >= 'a' ALLOW FILTERING;
--> 3 | 30
SELECT DISTINCT k FROM versions WHERE k > 1 ALLOW FILTERING;
--> 2
SELECT k FROM versions WHERE w = 10;
--! 2200 use ALLOW FILTERING
SELECT k FROM versions WHERE w != 10;
--! 2200 use ALLOW FILTERING
SELECT k FROM versions WHERE v NOT IN ('a');
--! 2200 use ALLOW FILTERING
-- GROUP BY takes a prefix of the primary key.
SELECT k, count(*), sum(w), max(v) FROM versions GROUP BY k;
--> 1 | 3 | 30 | c
--> 2 | 1 | 10 | null
SELECT k, c, v FROM versions GROUP BY k, c;
--> 1 | 1 | a
--> 1 | 2 | b
--> 2 | 1 | null
SELECT c, count(*) FROM versions WHERE k = 1 GROUP BY c ORDER BY c DESC;
--> 2 | 2
--> 1 | 1
SELECT k, c, count(*) FROM versions GROUP BY k, c PER PARTITION LIMIT 1 LIMIT 2;
--> 1 | 1 | 1
--> 2 | 1 | 1
SELECT c, count(*) FROM versions WHERE k IN (1, 2) AND c = 1 GROUP BY k;
--> 1 | 1
--> 1 | 1
SELECT k, sum(w) FROM versions WHERE d = 1 GROUP BY k ALLOW FILTERING;
--> 1 | 30
--> 2 | 10
SELECT DISTINCT k, count(*) FROM versions GROUP BY k;
--> 1 | 1
--> 2 | 1
SELECT count(*) FROM versions WHERE k = 9 GROUP BY k;
-->
SELECT k FROM versions GROUP BY c;
--! 2200 following their declared order in the PRIMARY KEY

CREATE TABLE cells (k int, c int, d int, v text, w int, l list<int>, s set<text>, m map<text, int>, f frozen<set<int>>, PRIMARY KEY (k, c, d)) WITH conflict = 'lww';
INSERT INTO cells (k, c, d, v, w, l, s, m, f) VALUES (1, 1, 1, 'a', 10, [1, 2], {'x', 'y'}, {'p': 1}, {1});
INSERT INTO cells (k, c, d, v, w, l, s, m, f) VALUES (1, 2, 1, 'b', 20, [2, 3], {'y', 'z'}, {'q': 1, 'p': 2}, {1, 2});
INSERT INTO cells (k, c, d, v) VALUES (1, 2, 2, 'c');
INSERT INTO cells (k, c, d, w) VALUES (2, 1, 1, 10);
-- Filters on any combination of columns.
SELECT k, c, d FROM cells WHERE w = 10 ALLOW FILTERING;
--> 1 | 1 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM cells WHERE w > 10 AND v < 'c' ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM cells WHERE w IN (10, 20) ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM cells WHERE d = 1 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM cells WHERE k = 1 AND d = 1 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
SELECT k, c, d FROM cells WHERE k = 1 AND c > 1 AND d = 2 ALLOW FILTERING;
--> 1 | 2 | 2
SELECT k, c, d FROM cells WHERE k > 1 ALLOW FILTERING;
--> 2 | 1 | 1
SELECT k, c, d FROM cells WHERE k = 1 AND c = 1 AND d = 1 AND v = 'b' ALLOW FILTERING;
-->
-- Filters on the contents of collections.
SELECT k, c, d FROM cells WHERE l CONTAINS 2 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
SELECT k, c, d FROM cells WHERE s CONTAINS 'y' AND s CONTAINS 'z' ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM cells WHERE m CONTAINS KEY 'q' AND m['p'] = 2 ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM cells WHERE f = {2, 1} ALLOW FILTERING;
--> 1 | 2 | 1
-- LIMIT, ORDER BY and aggregates apply to the rows that pass the filter.
SELECT c, d FROM cells WHERE k = 1 AND w >= 10 ORDER BY c DESC LIMIT 1 ALLOW FILTERING;
--> 2 | 1
SELECT k, v FROM cells WHERE c = 1 PER PARTITION LIMIT 1 ALLOW FILTERING;
--> 1 | a
--> 2 | null
SELECT count(*), sum(w) FROM cells WHERE v >= 'a' ALLOW FILTERING;
--> 3 | 30
SELECT DISTINCT k FROM cells WHERE k > 1 ALLOW FILTERING;
--> 2
SELECT k FROM cells WHERE w = 10;
--! 2200 use ALLOW FILTERING
SELECT k FROM cells WHERE w != 10;
--! 2200 use ALLOW FILTERING
SELECT k FROM cells WHERE v NOT IN ('a');
--! 2200 use ALLOW FILTERING
-- GROUP BY takes a prefix of the primary key.
SELECT k, count(*), sum(w), max(v) FROM cells GROUP BY k;
--> 1 | 3 | 30 | c
--> 2 | 1 | 10 | null
SELECT k, c, v FROM cells GROUP BY k, c;
--> 1 | 1 | a
--> 1 | 2 | b
--> 2 | 1 | null
SELECT c, count(*) FROM cells WHERE k = 1 GROUP BY c ORDER BY c DESC;
--> 2 | 2
--> 1 | 1
SELECT k, c, count(*) FROM cells GROUP BY k, c PER PARTITION LIMIT 1 LIMIT 2;
--> 1 | 1 | 1
--> 2 | 1 | 1
SELECT c, count(*) FROM cells WHERE k IN (1, 2) AND c = 1 GROUP BY k;
--> 1 | 1
--> 1 | 1
SELECT k, sum(w) FROM cells WHERE d = 1 GROUP BY k ALLOW FILTERING;
--> 1 | 30
--> 2 | 10
SELECT DISTINCT k, count(*) FROM cells GROUP BY k;
--> 1 | 1
--> 2 | 1
SELECT count(*) FROM cells WHERE k = 9 GROUP BY k;
-->
SELECT k FROM cells GROUP BY c;
--! 2200 following their declared order in the PRIMARY KEY

-- Grouping by time interval.
CREATE TABLE readings (sensor int, at timestamp, value int, PRIMARY KEY (sensor, at));
INSERT INTO readings (sensor, at, value) VALUES (1, '2024-01-01 08:10Z', 3);
INSERT INTO readings (sensor, at, value) VALUES (1, '2024-01-01 08:50Z', 5);
INSERT INTO readings (sensor, at, value) VALUES (1, '2024-01-01 09:00Z', 7);
SELECT floor(at, 1h), avg(value) FROM readings WHERE sensor = 1 GROUP BY floor(at, 1h);
--> 1704096000000 | 4
--> 1704099600000 | 7
SELECT count(*) FROM readings GROUP BY sensor, floor(at, -1h);
--! 2200 floor() takes no negative durations

-- Each version of a row is filtered separately, but the row is counted once.
INSERT INTO versions (k, c, d, v, w) VALUES (1, 1, 1, 'z', 10);
SELECT v FROM versions WHERE k = 1 AND w = 10 ALLOW FILTERING;
--> z
--> a
SELECT v FROM versions WHERE v = 'a' ALLOW FILTERING;
--> a
SELECT c, count(*) FROM versions WHERE k = 1 GROUP BY c;
--> 1 | 1
--> 2 | 2
