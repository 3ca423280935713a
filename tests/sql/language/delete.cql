-- DELETE removes rows, ranges of rows, columns and collection elements.
CREATE TABLE t (k int, c int, d int, v text, w int, PRIMARY KEY (k, c, d));
INSERT INTO t (k, c, d, v, w) VALUES (1, 1, 1, 'a', 1);
INSERT INTO t (k, c, d, v, w) VALUES (1, 1, 2, 'b', 2);
INSERT INTO t (k, c, d, v, w) VALUES (1, 2, 1, 'c', 3);
INSERT INTO t (k, c, d, v, w) VALUES (1, 2, 2, 'd', 4);
INSERT INTO t (k, c, d, v, w) VALUES (1, 3, 1, 'e', 5);
INSERT INTO t (k, c, d, v, w) VALUES (1, 4, 1, 'f', 6);
INSERT INTO t (k, c, d, v, w) VALUES (2, 1, 1, 'g', 7);
DELETE v FROM t WHERE k = 1 AND c = 1 AND d = 1;
DELETE v, w FROM t WHERE k = 1 AND c = 1 AND d = 2;
DELETE FROM t USING TIMESTAMP 99 WHERE k = 1 AND c = 2 AND d = 1;
--siblings! 2200 USING TIMESTAMP is not allowed on delete.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on delete.t: timestamps order writes only in a table WITH conflict =
DELETE FROM t WHERE k = 1 AND c = 2 AND d = 2;
SELECT * FROM t;
--siblings> 1 | 1 | 1 | null | 1
--siblings> 1 | 1 | 1 | a | 1
--siblings> 1 | 1 | 2 | null | null
--siblings> 1 | 1 | 2 | b | 2
--siblings> 1 | 2 | 1 | c | 3
--siblings> 1 | 3 | 1 | e | 5
--siblings> 1 | 4 | 1 | f | 6
--siblings> 2 | 1 | 1 | g | 7
--lww> 1 | 1 | 1 | null | 1
--lww> 1 | 1 | 2 | null | null
--lww> 1 | 2 | 1 | c | 3
--lww> 1 | 3 | 1 | e | 5
--lww> 1 | 4 | 1 | f | 6
--lww> 2 | 1 | 1 | g | 7
DELETE FROM t WHERE k = 1 AND c >= 3 AND c < 4;
SELECT c, d FROM t WHERE k = 1;
--siblings> 1 | 1
--siblings> 1 | 1
--siblings> 1 | 2
--siblings> 1 | 2
--siblings> 2 | 1
--siblings> 4 | 1
--lww> 1 | 1
--lww> 1 | 2
--lww> 2 | 1
--lww> 4 | 1
DELETE FROM t WHERE k = 1 AND c = 1;
DELETE FROM t WHERE k = 1 AND (c, d) > (2, 1) AND (c) <= (4);
SELECT c, d FROM t WHERE k = 1;
--> 2 | 1
INSERT INTO t (k, c, d, v) VALUES (1, 1, 9, 'hidden') USING TIMESTAMP 101;
--siblings! 2200 USING TIMESTAMP is not allowed on delete.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on delete.t: timestamps order writes only in a table WITH conflict =
INSERT INTO t (k, c, d, v) VALUES (1, 1, 9, 'hidden too') USING TIMESTAMP 102;
--siblings! 2200 USING TIMESTAMP is not allowed on delete.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on delete.t: timestamps order writes only in a table WITH conflict =
INSERT INTO t (k, c, d, v) VALUES (1, 1, 8, 'later') USING TIMESTAMP 103;
--siblings! 2200 USING TIMESTAMP is not allowed on delete.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on delete.t: timestamps order writes only in a table WITH conflict =
SELECT c, d, v FROM t WHERE k = 1;
--> 2 | 1 | c
DELETE FROM t WHERE k IN (1, 2);
SELECT * FROM t;
-->
DELETE FROM t WHERE k IN (1, 2) AND c IN (1, 2) AND d = 1;
DELETE FROM t;
--! 2000 line 1:14: expected WHERE, found `;`
DELETE FROM t WHERE c = 1;
--! 2200 Some partition key parts are missing: k
DELETE FROM t WHERE k > 1;
--! 2200 Only EQ and IN relation are supported on the partition key (unless you use the token() function), go
DELETE FROM t WHERE k = 1 AND d = 1;
--! 2200 PRIMARY KEY column "d" cannot be restricted as preceding column "c" is not restricted
DELETE FROM t WHERE k = 1 AND v = 'a';
--! 2200 Non PRIMARY KEY columns found in where clause: v
DELETE v FROM t WHERE k = 1;
--! 2200 Range deletions are not supported for specific columns. Some clustering keys are missing: c, d
DELETE v FROM t WHERE k = 1 AND c = 1 AND d > 1;
--! 2200 Range deletions are not supported for specific columns. Some clustering keys are missing: d
DELETE c FROM t WHERE k = 1 AND c = 1 AND d = 1;
--! 2200 Invalid identifier c for deletion (should not be a PRIMARY KEY part)
DELETE nothing FROM t WHERE k = 1 AND c = 1 AND d = 1;
--! 2200 Undefined column name nothing in table delete.t
DELETE * FROM t WHERE k = 1;
--! 2000 line 1:8: expected a column, found `*`
DELETE FROM t USING TTL 10 WHERE k = 1;
--! 2200 USING TTL is not allowed in DELETE
DELETE FROM nowhere WHERE k = 1;
--! 2200 unconfigured table nowhere: table nowhere does not exist
