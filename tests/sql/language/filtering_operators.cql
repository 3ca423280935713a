-- The relations that only ALLOW FILTERING accepts: !=, NOT IN, IS NULL, IS NOT NULL and LIKE.
CREATE TABLE t (k text, c int, d int, s int STATIC, n int, v text, tags set<int>, PRIMARY KEY (k, c, d));
INSERT INTO t (k, c, d, s, n, v, tags) VALUES ('one', 1, 1, 7, 10, 'apple pie', {1});
INSERT INTO t (k, c, d, n, v) VALUES ('one', 2, 1, 20, 'pineapple');
INSERT INTO t (k, c, d) VALUES ('one', 3, 1);
INSERT INTO t (k, c, d, n, v) VALUES ('two', 4, 1, 10, 'a_e');
INSERT INTO t (k, s) VALUES ('bare', 8);
-- Null passes only IS NULL.
SELECT c FROM t WHERE n != 10 ALLOW FILTERING;
--> 2
SELECT c FROM t WHERE k = 'one' AND n NOT IN (20, 30) ALLOW FILTERING;
--> 1
SELECT c FROM t WHERE k = 'one' AND n NOT IN () ALLOW FILTERING;
--> 1
--> 2
SELECT c FROM t WHERE k = 'one' AND n IS NULL ALLOW FILTERING;
--> 3
SELECT c FROM t WHERE tags IS NOT NULL ALLOW FILTERING;
--> 1
SELECT c FROM t WHERE k = 'one' AND c = 9 AND d = 1 AND n IS NULL ALLOW FILTERING;
-->
SELECT c FROM t WHERE n != null ALLOW FILTERING;
--! 2200 Invalid null value for n
-- Key columns.
SELECT c FROM t WHERE k NOT IN ('one', 'bare') ALLOW FILTERING;
--> 4
SELECT c FROM t WHERE k = 'one' AND c > 1 AND c != 2 AND d = 1 ALLOW FILTERING;
--> 3
SELECT c FROM t WHERE k = 'one' AND (c, d) NOT IN ((1, 1), (2, 2), (3, 1)) ALLOW FILTERING;
--> 2
SELECT c FROM t WHERE k LIKE '%w%' ALLOW FILTERING;
--> 4
-- Static columns. A partition without rows is shown with null in all other columns.
SELECT k, c FROM t WHERE s IS NULL ALLOW FILTERING;
--> two | 4
SELECT k, c FROM t WHERE s != 7 ALLOW FILTERING;
--> bare | null
SELECT k FROM t WHERE c IS NULL ALLOW FILTERING;
--> bare
SELECT DISTINCT k FROM t WHERE s IS NULL ALLOW FILTERING;
--> two
-- LIKE.
SELECT c FROM t WHERE k = 'one' AND v LIKE '%apple%' ALLOW FILTERING;
--> 1
--> 2
SELECT c FROM t WHERE v LIKE '%apple' ALLOW FILTERING;
--> 2
SELECT c FROM t WHERE v LIKE 'a%p%e' ALLOW FILTERING;
--> 1
SELECT c FROM t WHERE v LIKE 'a_%' ALLOW FILTERING;
--> 4
SELECT c FROM t WHERE n LIKE 1 ALLOW FILTERING;
--! 2200 LIKE is only supported on text columns
-- Beside an indexed relation, and on an indexed column.
CREATE INDEX ON t (n) USING 'sai';
SELECT c FROM t WHERE n = 10 AND v LIKE '%pie' AND c != 4 ALLOW FILTERING;
--> 1
SELECT c FROM t WHERE n >= 10 AND n != 10 ALLOW FILTERING;
--> 2
SELECT c FROM t WHERE n IS NULL AND c IS NOT NULL ALLOW FILTERING;
--> 3
-- Refusals.
SELECT c FROM t WHERE n != 10;
--! 2200 use ALLOW FILTERING
SELECT c FROM t WHERE n = 10 AND v IS NULL;
--! 2200 use ALLOW FILTERING
SELECT c FROM t WHERE k = 'one' AND c NOT IN (1) AND d = 1;
--! 2200 use ALLOW FILTERING
SELECT c FROM t WHERE v LIKE '%a';
--! 2200 use ALLOW FILTERING
SELECT c FROM t WHERE token(k) != 1 ALLOW FILTERING;
--! 2200 Unsupported "!=" relation on token()
DELETE FROM t WHERE k = 'one' AND c NOT IN (1);
--! 2200 Cannot use DELETE with c NOT IN (1)
DELETE FROM t WHERE k = 'one' AND c != 1;
--! 2200 Unsupported "!=" relation on c
DELETE FROM t WHERE k = 'one' AND c CONTAINS 1;
--! 2200 Cannot use DELETE with c CONTAINS 1
