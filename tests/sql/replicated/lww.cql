-- Each cell holds the write with the latest timestamp, in whatever order the writes arrive.
CREATE TABLE t (k int PRIMARY KEY, v text, w int) WITH conflict = 'lww';
INSERT INTO t (k, v, w) VALUES (1, 'old', 1) USING TIMESTAMP 10;
UPDATE t USING TIMESTAMP 30 SET v = 'new' WHERE k = 1;
UPDATE t USING TIMESTAMP 20 SET v = 'mid', w = 2 WHERE k = 1;
UPDATE t USING TIMESTAMP 20 SET v = 'mid', w = 2 WHERE k = 2;
UPDATE t USING TIMESTAMP 30 SET v = 'new' WHERE k = 2;
INSERT INTO t (k, v, w) VALUES (2, 'old', 1) USING TIMESTAMP 10;
UPDATE t USING TIMESTAMP 30 SET v = 'new' WHERE k = 3;
INSERT INTO t (k, v, w) VALUES (3, 'old', 1) USING TIMESTAMP 10;
UPDATE t USING TIMESTAMP 20 SET v = 'mid', w = 2 WHERE k = 3;
UPDATE t USING TIMESTAMP 30 SET v = 'new' WHERE k = 4;
UPDATE t USING TIMESTAMP 20 SET v = 'mid', w = 2 WHERE k = 4;
INSERT INTO t (k, v, w) VALUES (4, 'old', 1) USING TIMESTAMP 10;
SELECT v, w, writetime(v), writetime(w) FROM t WHERE k IN (1, 2, 3, 4);
--> new | 2 | 30 | 20
--> new | 2 | 30 | 20
--> new | 2 | 30 | 20
--> new | 2 | 30 | 20

-- A tombstone wins against the values of its own timestamp.
INSERT INTO t (k, v) VALUES (11, 'x') USING TIMESTAMP 5;
DELETE FROM t USING TIMESTAMP 5 WHERE k = 11;
UPDATE t USING TIMESTAMP 6 SET w = 1 WHERE k = 11;
DELETE FROM t USING TIMESTAMP 5 WHERE k = 12;
UPDATE t USING TIMESTAMP 6 SET w = 1 WHERE k = 12;
INSERT INTO t (k, v) VALUES (12, 'x') USING TIMESTAMP 5;
UPDATE t USING TIMESTAMP 6 SET w = 1 WHERE k = 13;
INSERT INTO t (k, v) VALUES (13, 'x') USING TIMESTAMP 5;
DELETE FROM t USING TIMESTAMP 5 WHERE k = 13;
SELECT v, w FROM t WHERE k IN (11, 12, 13);
--> null | 1
--> null | 1
--> null | 1

-- The later statement of a batch wins, although its value is the smaller one.
BEGIN BATCH USING TIMESTAMP 9 UPDATE t SET v = 'z' WHERE k = 5; UPDATE t SET v = 'a' WHERE k = 5
APPLY BATCH;
BEGIN BATCH UPDATE t SET v = 'z' WHERE k = 6; UPDATE t SET v = 'b' WHERE k = 6 APPLY BATCH;
SELECT v FROM t WHERE k IN (5, 6);
--> a
--> b

-- Contexts and RETURNING need versions.
INSERT INTO t (k) VALUES (1) USING CONTEXT 0x00;
--! 2200 lww
DELETE FROM t WHERE k = 1 RETURNING *;
--! 2200 lww

-- A TTL lies between none and twenty years.
INSERT INTO t (k, v) VALUES (7, 'x') USING TTL 0;
SELECT ttl(v) FROM t WHERE k = 7;
--> null
INSERT INTO t (k, v) VALUES (7, 'x') USING TTL 630720000;
INSERT INTO t (k, v) VALUES (7, 'x') USING TTL -1;
--! 2200 greater or equal to 0
INSERT INTO t (k, v) VALUES (7, 'x') USING TTL 630720001;
--! 2200 ttl
INSERT INTO t (k, v) VALUES (7, 'x') USING TTL 2147483647;
--! 2200 ttl

-- The elements of a collection are cells.
CREATE TABLE bags (k int PRIMARY KEY, s set<text>, m map<text, int>, l list<text>)
WITH conflict = 'lww';
INSERT INTO bags (k, s, m, l) VALUES (0, {'a'}, {'x': 1}, ['p']);
UPDATE bags SET s = s + {'c'}, m = m + {'z': 26}, l = l + ['q'] WHERE k = 0;
UPDATE bags SET s = s + {'b'}, m['y'] = 25, l = ['o'] + l WHERE k = 0;
UPDATE bags SET s = s - {'a'}, m = m - {'x'} WHERE k = 0;
SELECT s, m, l FROM bags WHERE k = 0;
--> {b, c} | {'y': 25, 'z': 26} | [o, p, q]

-- An overwrite removes earlier elements and no later ones.
UPDATE bags USING TIMESTAMP 10 SET s = s + {'early'} WHERE k = 1;
UPDATE bags USING TIMESTAMP 20 SET s = {'over'} WHERE k = 1;
UPDATE bags USING TIMESTAMP 30 SET s = s + {'late'} WHERE k = 1;
UPDATE bags USING TIMESTAMP 30 SET s = s + {'late'} WHERE k = 2;
UPDATE bags USING TIMESTAMP 20 SET s = {'over'} WHERE k = 2;
UPDATE bags USING TIMESTAMP 10 SET s = s + {'early'} WHERE k = 2;
UPDATE bags USING TIMESTAMP 20 SET s = {'over'} WHERE k = 3;
UPDATE bags USING TIMESTAMP 30 SET s = s + {'late'} WHERE k = 3;
UPDATE bags USING TIMESTAMP 10 SET s = s + {'early'} WHERE k = 3;
SELECT s FROM bags WHERE k IN (1, 2, 3);
--> {late, over}
--> {late, over}
--> {late, over}
DELETE s FROM bags WHERE k = 1;
SELECT s FROM bags WHERE k = 1;
-->

-- The indexes of a list are those that a read shows.
UPDATE bags SET l = ['a', 'b', 'c', 'b'] WHERE k = 4;
UPDATE bags SET l[1] = 'x' WHERE k = 4;
DELETE l[0] FROM bags WHERE k = 4;
SELECT l FROM bags WHERE k = 4;
--> [x, c, b]
UPDATE bags SET l = l - ['c', 'b'] WHERE k = 4;
SELECT l FROM bags WHERE k = 4;
--> [x]
UPDATE bags SET l[1] = 'y' WHERE k = 4;
--! 2200 out of bound
UPDATE bags SET l = ['a', 'b', 'c', 'b'] WHERE k = 4;
UPDATE bags SET l[0] = 'x', l[3] = null WHERE k = 4;
UPDATE bags SET l = l - ['b', 'z'], l = l + ['d'], s = {'e'} WHERE k = 4;
SELECT l, s FROM bags WHERE k = 4;
--> [x, c, d] | {e}
DELETE l[-1] FROM bags WHERE k = 4;
--! 2200 List index -1 out of bound, list has size 3
UPDATE bags SET l = [], s = null WHERE k = 4;
SELECT l FROM bags WHERE k = 4;
-->

-- A range tombstone covers earlier rows and no later ones, whether it arrives first or last.
CREATE TABLE lines (p int, c int, v text, w text, PRIMARY KEY (p, c)) WITH conflict = 'lww';
DELETE FROM lines USING TIMESTAMP 20 WHERE p = 1 AND c >= 2 AND c < 5;
UPDATE lines USING TIMESTAMP 10 SET v = 'early' WHERE p IN (1, 2) AND c IN (1, 2, 3, 4, 5);
INSERT INTO lines (p, c) VALUES (1, 2) USING TIMESTAMP 10;
INSERT INTO lines (p, c) VALUES (2, 2) USING TIMESTAMP 10;
UPDATE lines USING TIMESTAMP 30 SET v = 'late' WHERE p IN (1, 2) AND c = 3;
DELETE FROM lines USING TIMESTAMP 20 WHERE p = 2 AND c >= 2 AND c < 5;
SELECT c, v FROM lines WHERE p IN (1, 2);
--> 1 | early
--> 3 | late
--> 5 | early
--> 1 | early
--> 3 | late
--> 5 | early
SELECT v FROM lines WHERE p IN (1, 2) AND c = 2;
-->
SELECT c FROM lines WHERE p = 1 ORDER BY c DESC LIMIT 2;
--> 5
--> 3

-- A partition is deleted as a whole, and can be written again.
DELETE FROM lines WHERE p = 1;
INSERT INTO lines (p, c, v) VALUES (1, 7, 'new');
SELECT c, v FROM lines WHERE p = 1;
--> 7 | new
DELETE FROM lines WHERE p IN (1, 2);
SELECT c FROM lines;
-->

-- A row is live if its marker or any cell is live.
UPDATE lines SET v = 'x' WHERE p = 3 AND c = 1;
INSERT INTO lines (p, c, v) VALUES (3, 2, 'x');
DELETE v FROM lines WHERE p = 3 AND c IN (1, 2);
SELECT c, v, w FROM lines WHERE p = 3;
--> 2 | null | null
DELETE FROM lines WHERE p = 3 AND c = 2;
SELECT c FROM lines WHERE p = 3;
-->
