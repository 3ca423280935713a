-- A static column has one value per CQL partition, which is returned with each row.
CREATE TABLE t (k int, c int, v text, s text STATIC, n set<int> STATIC, PRIMARY KEY (k, c));
INSERT INTO t (k, c, v, s) VALUES (1, 1, 'a', 'one');
INSERT INTO t (k, c, v) VALUES (1, 2, 'b');
INSERT INTO t (k, s) VALUES (2, 'alone');
SELECT * FROM t;
--> 1 | 1 | null | one | a
--> 1 | 2 | null | one | b
--> 2 | null | null | alone | null
UPDATE t SET s = 'changed', n = n + {3} WHERE k = 1;
SELECT k, c, s, n FROM t WHERE k = 1;
--> 1 | 1 | changed | {3}
--> 1 | 2 | changed | {3}
SELECT DISTINCT k, s FROM t;
--siblings> 1 | changed
--siblings> 1 | one
--siblings> 2 | alone
--lww> 1 | changed
--lww> 2 | alone
SELECT DISTINCT k, v FROM t;
--! 2200 SELECT DISTINCT queries must only request partition key columns (not another column)
SELECT k, c, s FROM t WHERE k = 2;
--> 2 | null | alone
SELECT k, c, s FROM t WHERE k = 2 AND c = 1;
-->
SELECT s FROM t WHERE k = 1;
--> changed
--> changed
SELECT s FROM t WHERE k = 1 LIMIT 1;
--> changed
SELECT count(*), count(c), count(s) FROM t WHERE k = 2;
--> 1 | 0 | 1
DELETE FROM t WHERE k = 1 AND c = 1;
DELETE FROM t WHERE k = 1 AND c > 0;
SELECT * FROM t WHERE k = 1;
--siblings> 1 | null | {3} | changed | null
--siblings> 1 | null | null | one | null
--lww> 1 | null | {3} | changed | null
DELETE s FROM t WHERE k = 1;
SELECT * FROM t WHERE k = 1;
--siblings> 1 | null | {3} | null | null
--siblings> 1 | null | {3} | changed | null
--siblings> 1 | null | null | one | null
--lww> 1 | null | {3} | null | null
INSERT INTO t (k, s, v) VALUES (1, 'x', 'no clustering');
--! 2200 Some clustering keys are missing: c
UPDATE t SET v = 'x', s = 'y' WHERE k = 1;
--! 2200 Some clustering keys are missing: c
UPDATE t SET s = 'by row' WHERE k = 3 AND c = 7;
--! 2200 Invalid restrictions on clustering columns since the UPDATE statement modifies only static columns
SELECT * FROM t WHERE k = 3;
-->
DELETE s FROM t WHERE k = 3 AND c = 7;
--! 2200 Invalid restrictions on clustering columns since the DELETE statement modifies only static columns
INSERT INTO t (k, c, s) VALUES (4, 1, 'with a row');
SELECT * FROM t WHERE k = 4;
--> 4 | 1 | null | with a row | null
SELECT k FROM t WHERE s = 'alone' ALLOW FILTERING;
--> 2
