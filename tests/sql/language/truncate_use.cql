-- TRUNCATE empties a table. USE sets the current keyspace.
CREATE TABLE t (k int PRIMARY KEY, v text);
INSERT INTO t (k, v) VALUES (1, 'a');
TRUNCATE t;
SELECT * FROM t;
-->
INSERT INTO t (k, v) VALUES (2, 'b');
TRUNCATE TABLE truncate_use.t;
SELECT count(*) FROM t;
--> 0
TRUNCATE nowhere;
--! 2200 Table 'truncate_use.nowhere' doesn't exist
TRUNCATE nowhere.t;
--! 2200 Table 'nowhere.t' doesn't exist
TRUNCATE;
--! 2000 line 1:9: expected a table, found `;`
USE nowhere;
--! 2200 Keyspace 'nowhere' does not exist
SELECT * FROM t;
-->
USE "Truncate_Use";
--! 2200 Keyspace 'Truncate_Use' does not exist
USE TRUNCATE_USE;
SELECT * FROM t;
-->
USE system;
SELECT key FROM local;
--> local
SELECT * FROM t;
--! 2200 unconfigured table t: table t does not exist
USE "truncate_use";
USE;
--! 2000 line 1:4: expected a keyspace, found `;`
