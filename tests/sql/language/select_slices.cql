-- Slices of the clustering key, their order, and LIMIT.
CREATE TABLE t (k int, c int, d text, v int, PRIMARY KEY (k, c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC);
INSERT INTO t (k, c, d, v) VALUES (1, 1, 'a', 1);
INSERT INTO t (k, c, d, v) VALUES (1, 1, 'b', 2);
INSERT INTO t (k, c, d, v) VALUES (1, 2, 'a', 3);
INSERT INTO t (k, c, d, v) VALUES (1, 2, 'b', 4);
INSERT INTO t (k, c, d, v) VALUES (1, 3, 'a', 5);
INSERT INTO t (k, c, d, v) VALUES (2, 1, 'a', 6);
INSERT INTO t (k, c, d, v) VALUES (2, 2, 'a', 7);
SELECT c, d FROM t WHERE k = 1;
--> 3 | a
--> 2 | a
--> 2 | b
--> 1 | a
--> 1 | b
SELECT c, d FROM t WHERE k = 1 ORDER BY c ASC;
--> 1 | b
--> 1 | a
--> 2 | b
--> 2 | a
--> 3 | a
SELECT c, d FROM t WHERE k = 1 ORDER BY c ASC, d DESC;
--> 1 | b
--> 1 | a
--> 2 | b
--> 2 | a
--> 3 | a
SELECT c, d FROM t WHERE k = 1 ORDER BY c DESC, d ASC LIMIT 3;
--> 3 | a
--> 2 | a
--> 2 | b
SELECT c, d FROM t WHERE k = 1 AND c > 1;
--> 3 | a
--> 2 | a
--> 2 | b
SELECT c, d FROM t WHERE k = 1 AND c >= 1 AND c < 3 ORDER BY c;
--> 1 | b
--> 1 | a
--> 2 | b
--> 2 | a
SELECT c, d FROM t WHERE k = 1 AND c = 2 AND d > 'a';
--> 2 | b
SELECT c, d FROM t WHERE k = 1 AND c = 2 ORDER BY d;
--> 2 | a
--> 2 | b
SELECT c, d FROM t WHERE k = 1 AND c = 2 AND d >= 'a' AND d <= 'b' ORDER BY c;
--> 2 | b
--> 2 | a
SELECT * FROM t LIMIT 2;
--> 1 | 3 | a | 5
--> 1 | 2 | a | 3
SELECT k, c, d FROM t PER PARTITION LIMIT 1;
--> 1 | 3 | a
--> 2 | 2 | a
SELECT k, c, d FROM t PER PARTITION LIMIT 2 LIMIT 3;
--> 1 | 3 | a
--> 1 | 2 | a
--> 2 | 2 | a
SELECT c FROM t WHERE k = 1 AND c > 5;
-->
SELECT c FROM t WHERE k = 1 AND c > 2 AND c < 1;
-->
SELECT c FROM t WHERE 1 = k;
--! 2000 line 1:23: expected a column, found `1`
SELECT c FROM t WHERE k = 1 ORDER BY d;
--! 2200 Unsupported order by relation: only the clustering columns in their declared order, all of them as d
SELECT c FROM t WHERE k = 1 ORDER BY c DESC, d DESC;
--! 2200 Unsupported order by relation: only the clustering columns in their declared order, all of them as d
SELECT c FROM t WHERE k = 1 ORDER BY v;
--! 2200 Order by is currently only supported on the clustered columns of the PRIMARY KEY, got v
SELECT c FROM t WHERE k = 1 ORDER BY k;
--! 2200 Order by is currently only supported on the clustered columns of the PRIMARY KEY, got k
SELECT c FROM t WHERE k = 1 ORDER BY nothing;
--! 2200 Undefined column name nothing in table select_slices.t
SELECT c FROM t ORDER BY c;
--! 2200 ORDER BY is only supported when the partition key is restricted by an EQ or an IN.
SELECT c FROM t WHERE k = 1 LIMIT 0;
--! 2200 LIMIT must be strictly positive
SELECT c FROM t WHERE k = 1 LIMIT -1;
--! 2200 LIMIT must be strictly positive
SELECT c FROM t LIMIT 1 PER PARTITION LIMIT 1;
--! 2000 line 1:25: expected the end of the statement, found `PER`
SELECT c FROM t LIMIT 'x';
--! 2000 line 1:23: expected an integer or a bind marker, found `'x'`
SELECT c FROM t WHERE k = 1 AND c > 1 AND c > 2;
--! 2200 c cannot be restricted by more than one relation if it includes an Equal, nor twice from the same si
SELECT c FROM t WHERE k = 1 AND c = 1 AND c = 2;
--! 2200 c cannot be restricted by more than one relation if it includes an Equal, nor twice from the same si
SELECT c FROM t WHERE k = 1 AND c > 1 AND d = 'a';
--! 2200 Clustering column "d" cannot be restricted (preceding column "c" is restricted by a non-EQ relation)
SELECT c FROM t WHERE k = 1 AND d = 'a';
--! 2200 PRIMARY KEY column "d" cannot be restricted as preceding column "c" is not restricted
SELECT c FROM t WHERE k = 1 AND c = 'x';
--! 2200 Invalid STRING constant (x) for "c" of type int: a text is not an int
SELECT c FROM t WHERE k = 1 AND c = null;
--! 2200 Invalid null value for c
SELECT c FROM t WHERE k = 1 AND nothing = 1;
--! 2200 Undefined column name nothing in table select_slices.t
SELECT c FROM t WHERE c = 1;
--! 2200 Cannot execute this query as it might involve data filtering and thus may have unpredictable perform
SELECT nothing FROM t;
--! 2200 Undefined column name nothing in table select_slices.t
SELECT c FROM t WHERE;
--! 2000 line 1:22: expected a column, found `;`
SELECT c WHERE k = 1;
--! 2000 line 1:10: expected FROM, found `WHERE`
SELECT FROM t;
--! 2000 line 1:8: expected a column, a function or a value, found `FROM`
SELEC c FROM t;
--! 2000 line 1:1: expected a statement (SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, USE…), found `S
SELECT c FROM t OFFSET 1;
--! 2000 line 1:17: expected the end of the statement, found `OFFSET`
