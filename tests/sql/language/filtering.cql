-- ALLOW FILTERING filters rows by any column, collection element or field.
CREATE TABLE t (k int, c int, d int, v text, w int, l list<int>, s set<text>, m map<text, int>, f frozen<set<int>>, PRIMARY KEY (k, c, d));
INSERT INTO t (k, c, d, v, w, l, s, m, f) VALUES (1, 1, 1, 'a', 10, [1, 2], {'x', 'y'}, {'p': 1}, {1});
INSERT INTO t (k, c, d, v, w, l, s, m, f) VALUES (1, 2, 1, 'b', 20, [2, 3], {'y', 'z'}, {'q': 1, 'p': 2}, {1, 2});
INSERT INTO t (k, c, d, v) VALUES (1, 2, 2, 'c');
INSERT INTO t (k, c, d, w) VALUES (2, 1, 1, 10);
SELECT k, c, d FROM t WHERE w = 10 ALLOW FILTERING;
--> 1 | 1 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM t WHERE w > 10 AND v < 'c' ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM t WHERE w IN (10, 20) ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM t WHERE d = 1 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
--> 2 | 1 | 1
SELECT k, c, d FROM t WHERE k = 1 AND d = 1 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
SELECT k, c, d FROM t WHERE c > 1 ALLOW FILTERING;
--> 1 | 2 | 1
--> 1 | 2 | 2
SELECT k, c, d FROM t WHERE k > 1 ALLOW FILTERING;
--> 2 | 1 | 1
SELECT k, c, d FROM t WHERE l CONTAINS 2 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
SELECT k, c, d FROM t WHERE s CONTAINS 'y' AND s CONTAINS 'z' ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM t WHERE m CONTAINS 1 ALLOW FILTERING;
--> 1 | 1 | 1
--> 1 | 2 | 1
SELECT k, c, d FROM t WHERE m CONTAINS KEY 'q' ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM t WHERE m['p'] = 2 ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM t WHERE f = {2, 1} ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM t WHERE f CONTAINS 2 ALLOW FILTERING;
--> 1 | 2 | 1
SELECT k, c, d FROM t WHERE k = 1 AND w >= 20 LIMIT 1 ALLOW FILTERING;
--> 1 | 2 | 1
SELECT count(*) FROM t WHERE v >= 'a' ALLOW FILTERING;
--> 3
SELECT k, c FROM t WHERE k = 1 AND v = 'a' ORDER BY c DESC ALLOW FILTERING;
--> 1 | 1
SELECT k FROM t WHERE w != 10 ALLOW FILTERING;
--> 1
SELECT k FROM t WHERE w = 10;
--! 2200 Cannot execute this query as it might involve data filtering and thus may have unpredictable perform
SELECT k FROM t WHERE k = 1 AND w = 10;
--! 2200 Cannot execute this query as it might involve data filtering and thus may have unpredictable perform
SELECT k FROM t WHERE d = 1;
--! 2200 PRIMARY KEY column "d" cannot be restricted as preceding column "c" is not restricted
SELECT k FROM t WHERE w = null ALLOW FILTERING;
--! 2200 Invalid null value for w
SELECT k FROM t WHERE l = [1, 2] ALLOW FILTERING;
--! 2200 Collection column 'l' (list<int>) cannot be restricted by a '=' relation
SELECT k FROM t WHERE w CONTAINS 1 ALLOW FILTERING;
--! 2200 Cannot use CONTAINS on non-collection column w
SELECT k FROM t WHERE l CONTAINS KEY 1 ALLOW FILTERING;
--! 2200 Cannot use CONTAINS KEY on non-map column l
SELECT k FROM t WHERE m CONTAINS 'x' ALLOW FILTERING;
--! 2200 Invalid STRING constant (x) for "value(m)" of type int: a text is not an int
SELECT k FROM t WHERE v LIKE 'a%' ALLOW FILTERING;
--> 1
SELECT k FROM t WHERE v IS NOT NULL ALLOW FILTERING;
--> 1
--> 1
--> 1
SELECT k FROM t WHERE w = 10 ALLOW;
--! 2000 line 1:30: expected the end of the statement, found `ALLOW`
SELECT k, v FROM t ALLOW FILTERING;
--> 1 | a
--> 1 | b
--> 1 | c
--> 2 | null
