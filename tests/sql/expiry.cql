-- Columns with a TTL.
CREATE TABLE t (k int PRIMARY KEY, a text, b text);
INSERT INTO t (k, a, b) VALUES (1, 'x', 'y') USING TTL 1000000;
SELECT a FROM t WHERE k = 1;
--> x
SELECT context() FROM t WHERE k = 1;
--@ c
UPDATE t USING CONTEXT $c AND TTL 0 SET a = 'for ever' WHERE k = 1;
SELECT a, b, ttl(a) FROM t WHERE k = 1;
--> for ever | y | null
INSERT INTO t (k, a) VALUES (2, 'x') USING TTL -1;
--! 2200 TTL
INSERT INTO t (k, a) VALUES (2, 'x') USING TTL 999999999;
--! 2200 ttl

-- A table can have a default TTL, which a statement can override.
CREATE TABLE fleeting (k int PRIMARY KEY, a text) WITH default_time_to_live = 1000000;
INSERT INTO fleeting (k, a) VALUES (1, 'x');
INSERT INTO fleeting (k, a) VALUES (2, 'x') USING TTL 0;
SELECT ttl(a) FROM fleeting WHERE k = 1;
SELECT ttl(a) FROM fleeting WHERE k = 2;
--> null
