-- Writes without a context are siblings, newest first, until a write has seen them.
CREATE TABLE t (k int PRIMARY KEY, v text);
INSERT INTO t (k, v) VALUES (1, 'same');
INSERT INTO t (k, v) VALUES (1, 'same');
INSERT INTO t (k, v) VALUES (1, 'third');
SELECT sibling_count(), v FROM t WHERE k = 1;
--> 3 | third
--> 3 | same
--> 3 | same
SELECT v FROM t WHERE k = 1 LIMIT 2;
--> third
--> same
SELECT context() FROM t WHERE k = 1;
--@ all
INSERT INTO t (k, v) VALUES (1, 'resolved') USING CONTEXT $all;
INSERT INTO t (k, v) VALUES (1, 'late') USING CONTEXT $all;
SELECT v FROM t WHERE k = 1;
--> late
--> resolved

-- A DELETE removes what its context covers. Without a context, it removes what it reads.
SELECT context() FROM t WHERE k = 1;
--@ seen
INSERT INTO t (k, v) VALUES (1, 'not seen');
DELETE FROM t USING CONTEXT $seen WHERE k = 1;
SELECT v FROM t WHERE k = 1;
--> not seen
INSERT INTO t (k, v) VALUES (1, 'another');
DELETE FROM t WHERE k = 1;
SELECT v FROM t WHERE k = 1;
-->

-- A deleted row can be written again, and old contexts do not touch the new versions.
SELECT context() FROM t WHERE k = 1;
--@ removed
INSERT INTO t (k, v) VALUES (1, 'second life');
DELETE FROM t USING CONTEXT $seen WHERE k = 1;
DELETE FROM t USING CONTEXT $removed WHERE k = 1;
INSERT INTO t (k, v) VALUES (1, 'from the first') USING CONTEXT $seen;
SELECT v FROM t WHERE k = 1;
--> from the first
--> second life

-- A range or a partition is deleted row by row, with all siblings.
CREATE TABLE lines (p int, c int, v text, PRIMARY KEY (p, c));
UPDATE lines SET v = 'x' WHERE p IN (1, 2) AND c IN (1, 2, 3);
UPDATE lines USING CONTEXT null SET v = 'y' WHERE p IN (1, 2) AND c IN (1, 2, 3);
DELETE FROM lines WHERE p = 1 AND c >= 2;
SELECT c FROM lines WHERE p = 1;
--> 1
--> 1
DELETE FROM lines WHERE p = 1;
SELECT p, c FROM lines LIMIT 3;
--> 2 | 1
--> 2 | 1
--> 2 | 2
SELECT count(*) FROM lines;
--> 3
