-- IN, DISTINCT and multi-column relations.
CREATE TABLE t (k int, c int, d int, v text, s int STATIC, PRIMARY KEY (k, c, d));
CREATE TABLE pair (a int, b int, c int, v text, PRIMARY KEY ((a, b), c));
INSERT INTO t (k, c, d, v) VALUES (1, 1, 1, 'a');
INSERT INTO t (k, c, d, v) VALUES (1, 1, 2, 'b');
INSERT INTO t (k, c, d, v) VALUES (1, 2, 1, 'c');
INSERT INTO t (k, c, d, v) VALUES (1, 3, 3, 'd');
INSERT INTO t (k, c, d, v, s) VALUES (2, 1, 1, 'e', 5);
INSERT INTO pair (a, b, c, v) VALUES (1, 1, 1, 'x');
INSERT INTO pair (a, b, c, v) VALUES (1, 2, 1, 'y');
INSERT INTO pair (a, b, c, v) VALUES (2, 1, 1, 'z');
SELECT k, c, d FROM t WHERE k IN (2, 1);
--> 1 | 1 | 1
--> 1 | 1 | 2
--> 1 | 2 | 1
--> 1 | 3 | 3
--> 2 | 1 | 1
SELECT k, c, d FROM t WHERE k = 1 AND c IN (3, 1);
--> 1 | 1 | 1
--> 1 | 1 | 2
--> 1 | 3 | 3
SELECT k, c, d FROM t WHERE k IN (1, 2) AND c IN (1, 2) AND d = 1;
--> 1 | 1 | 1
--> 1 | 2 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM t WHERE k = 1 AND c IN (1, 2) AND d > 1;
--> 1 | 1 | 2
SELECT k, c, d FROM t WHERE k = 1 AND c IN (1, 2) ORDER BY c DESC;
--> 1 | 2 | 1
--> 1 | 1 | 2
--> 1 | 1 | 1
SELECT k FROM t WHERE k IN ();
-->
SELECT v FROM pair WHERE a IN (1, 2) AND b = 1;
--> x
--> z
SELECT v FROM pair WHERE a = 1 AND b IN (1, 2, 3);
--> x
--> y
SELECT DISTINCT k FROM t;
--> 1
--> 2
SELECT DISTINCT k, s FROM t;
--> 1 | null
--> 2 | 5
SELECT DISTINCT a, b FROM pair;
--> 2 | 1
--> 1 | 2
--> 1 | 1
SELECT DISTINCT k FROM t LIMIT 1;
--> 1
SELECT DISTINCT k FROM t WHERE k IN (1, 9);
--> 1
SELECT c, d FROM t WHERE k = 1 AND (c, d) = (1, 2);
--> 1 | 2
SELECT c, d FROM t WHERE k = 1 AND (c, d) > (1, 1);
--> 1 | 2
--> 2 | 1
--> 3 | 3
SELECT c, d FROM t WHERE k = 1 AND (c, d) >= (1, 2) AND (c, d) < (3, 3);
--> 1 | 2
--> 2 | 1
SELECT c, d FROM t WHERE k = 1 AND (c) >= (2);
--> 2 | 1
--> 3 | 3
SELECT c, d FROM t WHERE k = 1 AND (c, d) IN ((1, 1), (3, 3), (9, 9));
--> 1 | 1
--> 3 | 3
SELECT c, d FROM t WHERE k = 1 AND c = 1 AND (d) > (1);
--> 1 | 2
SELECT c, d FROM t WHERE k = 1 AND (c, d) > (1, 1) AND c < 3;
--> 1 | 2
--> 2 | 1
SELECT DISTINCT c FROM t;
--! 2200 SELECT DISTINCT queries must only request partition key columns (not another column)
SELECT DISTINCT a FROM pair;
--! 2200 SELECT DISTINCT queries must request all the partition key columns (missing b)
SELECT DISTINCT * FROM t;
--! 2200 SELECT DISTINCT queries must only request partition key columns (not another column)
SELECT DISTINCT k FROM t WHERE k = 1 AND c = 1;
--! 2200 SELECT DISTINCT with WHERE clause only supports restriction by partition key
SELECT v FROM pair WHERE a = 1;
--! 2200 Cannot execute this query as it might involve data filtering and thus may have unpredictable perform
SELECT v FROM t WHERE k = 1 AND (d, c) > (1, 1);
--! 2200 Clustering columns must appear in the PRIMARY KEY order in multi-column relations: (d, c)
SELECT v FROM t WHERE k = 1 AND (c, d) > (1);
--! 2200 Expected 2 elements in value tuple, but got 1
SELECT v FROM t WHERE k = 1 AND (c, d) = (1, 'x');
--! 2200 Invalid STRING constant (x) for "d" of type int: a text is not an int
SELECT v FROM t WHERE k = 1 AND (c, v) = (1, 'x');
--! 2200 Multi-column relations can only be applied to clustering columns but was applied to: v
SELECT v FROM t WHERE (k, c) = (1, 1);
--! 2200 Multi-column relations can only be applied to clustering columns but was applied to: k
SELECT v FROM t WHERE k = 1 AND c IN (1, 'x');
--! 2200 Invalid STRING constant (x) for "c" of type int: a text is not an int
SELECT v FROM t WHERE k = 1 AND c IN 1;
--! 2000 line 1:38: expected `(` or a bind marker, found `1`
SELECT v FROM t WHERE k = 1 AND c IN (1, null);
--! 2200 Invalid null value for c
SELECT v FROM t WHERE k NOT IN (1, 2);
--! 2200 use ALLOW FILTERING
SELECT v FROM t WHERE k IN (1, 2) ORDER BY c;
--> a
--> b
--> e
--> c
--> d
