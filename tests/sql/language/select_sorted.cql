-- ORDER BY with IN, without paging, and aggregates with DISTINCT.
CREATE TABLE t (k int, c int, d int, s int STATIC, v int, PRIMARY KEY (k, c, d));
INSERT INTO t (k, c, d, v) VALUES (1, 1, 1, 1);
INSERT INTO t (k, c, d, v) VALUES (1, 3, 1, 2);
INSERT INTO t (k, c, d, v) VALUES (2, 1, 1, 3);
INSERT INTO t (k, c, d, v, s) VALUES (2, 2, 1, 4, 8);
INSERT INTO t (k, c, d, v) VALUES (2, 1, 0, 5);
INSERT INTO t (k, s) VALUES (3, 9);
INSERT INTO t (k, c, d, v) VALUES (4, 1, 1, 6);
SELECT k, c, d FROM t WHERE k IN (4, 1, 2, 3) ORDER BY c DESC;
--> 1 | 3 | 1
--> 2 | 2 | 1
--> 1 | 1 | 1
--> 2 | 1 | 1
--> 2 | 1 | 0
--> 4 | 1 | 1
--> 3 | null | null
SELECT v, s FROM t WHERE k IN (4, 1, 2, 3) ORDER BY c, d LIMIT 3;
--> null | 9
--> 5 | 8
--> 1 | null
SELECT k, c FROM t WHERE k IN (4, 1, 2, 3) ORDER BY c DESC PER PARTITION LIMIT 1;
--> 1 | 3
--> 2 | 2
--> 4 | 1
--> 3 | null
SELECT k, c, count(*) FROM t WHERE k IN (4, 1, 2) ORDER BY c DESC;
--> 1 | 3 | 6
SELECT k, c, count(*) FROM t WHERE k IN (4, 1, 2) GROUP BY k, c ORDER BY c DESC LIMIT 4;
--> 1 | 3 | 1
--> 2 | 2 | 1
--> 1 | 1 | 1
--> 2 | 1 | 2
SELECT k, c, count(*) FROM t WHERE k IN (4, 1, 2) GROUP BY k ORDER BY c;
--> 1 | 1 | 2
--> 2 | 1 | 3
--> 4 | 1 | 1
SELECT k, d FROM t WHERE k IN (1, 2) AND c IN (1) ORDER BY d;
--> 2 | 0
--> 1 | 1
--> 2 | 1
SELECT DISTINCT k FROM t WHERE k IN (1, 2) ORDER BY c;
--! 2200 SELECT DISTINCT queries must only request partition key columns (not c)
SELECT DISTINCT k, count(k), max(s) FROM t LIMIT 2;
--> 1 | 4 | 9
SELECT DISTINCT count(*) FROM t WHERE k = 2;
--> 1
