-- A BATCH is atomic, and its statements apply in order.
CREATE TABLE t (k int, c int, v text, PRIMARY KEY (k, c));
CREATE TABLE u (k int PRIMARY KEY, v text);
BEGIN BATCH INSERT INTO t (k, c, v) VALUES (1, 1, 'a'); INSERT INTO t (k, c, v) VALUES (1, 2, 'b'); APPLY BATCH;
BEGIN UNLOGGED BATCH
  INSERT INTO t (k, c, v) VALUES (2, 1, 'c')
  UPDATE t SET v = 'd' WHERE k = 1 AND c = 3
  DELETE FROM t WHERE k = 1 AND c = 1
APPLY BATCH;
SELECT * FROM t;
--> 1 | 2 | b
--> 1 | 3 | d
--> 2 | 1 | c
BEGIN BATCH USING TIMESTAMP 1000 INSERT INTO t (k, c, v) VALUES (3, 1, 'x'); INSERT INTO u (k, v) VALUES (3, 'y'); APPLY BATCH;
--siblings! 2200 USING TIMESTAMP is not allowed on batches.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on batches.t: timestamps order writes only in a table WITH conflict =
SELECT writetime(v), v FROM t WHERE k = 3;
--siblings>
--lww> 1000 | x
--merge>
SELECT writetime(v), v FROM u WHERE k = 3;
--siblings>
--lww> 1000 | y
--merge>
BEGIN BATCH INSERT INTO t (k, c, v) VALUES (4, 1, 'x') USING TIMESTAMP 5; DELETE FROM t USING TIMESTAMP 4 WHERE k = 4; APPLY BATCH;
--siblings! 2200 USING TIMESTAMP is not allowed on batches.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on batches.t: timestamps order writes only in a table WITH conflict =
SELECT * FROM t WHERE k = 4;
--siblings>
--lww> 4 | 1 | x
--merge>
BEGIN BATCH INSERT INTO t (k, c, v) VALUES (5, 1, 'x'); DELETE FROM t WHERE k = 5; APPLY BATCH;
SELECT * FROM t WHERE k = 5;
-->
BEGIN BATCH INSERT INTO t (k, c, v) VALUES (5, 1, 'x'); DELETE FROM t WHERE k = 5; INSERT INTO t (k, c, v) VALUES (5, 2, 'y'); APPLY BATCH;
SELECT * FROM t WHERE k = 5;
--> 5 | 2 | y
BEGIN BATCH INSERT INTO t (k, c, v) VALUES (5, 1, 'x'); DELETE FROM t WHERE k = 5; APPLY BATCH;
SELECT * FROM t WHERE k = 5;
-->
BEGIN BATCH APPLY BATCH;
BEGIN BATCH INSERT INTO t (k, c, v) VALUES (6, 1, 'a'); INSERT INTO t (k, c, v) VALUES (7, 1, 'b'); APPLY BATCH;
SELECT k, v FROM t WHERE k IN (6, 7);
--> 6 | a
--> 7 | b
BEGIN LOGGED BATCH INSERT INTO t (k, c) VALUES (8, 1); APPLY BATCH;
BEGIN BATCH SELECT * FROM t; APPLY BATCH;
--! 2000 line 1:13: expected INSERT, UPDATE, DELETE, CHECK or APPLY BATCH, found `SELECT`
BEGIN BATCH INSERT INTO t (k, c) VALUES (1, 1); INSERT INTO nowhere (k) VALUES (1); APPLY BATCH;
--! 2200 unconfigured table nowhere: table nowhere does not exist
BEGIN BATCH USING TIMESTAMP 5 INSERT INTO t (k, c) VALUES (1, 1) USING TIMESTAMP 6; APPLY BATCH;
--siblings! 2200 USING TIMESTAMP is not allowed on batches.t: timestamps order writes only in a table WITH conflict =
--lww! 2200 Timestamp must be set either on BATCH or individual statements
--merge! 2200 USING TIMESTAMP is not allowed on batches.t: timestamps order writes only in a table WITH conflict =
BEGIN BATCH USING TTL 5 INSERT INTO t (k, c) VALUES (1, 1); APPLY BATCH;
--! 2200 Global TTL on the BATCH statement is not supported.
BEGIN BATCH TRUNCATE t; APPLY BATCH;
--! 2000 line 1:13: expected INSERT, UPDATE, DELETE, CHECK or APPLY BATCH, found `TRUNCATE`
APPLY BATCH;
--! 2000 line 1:1: expected a statement (SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, USE…), found `A
SELECT * FROM t WHERE k = 1;
--> 1 | 2 | b
--> 1 | 3 | d
