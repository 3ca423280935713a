-- token() returns the ring position of a partition key, and supports token range scans.
CREATE TABLE t (k int PRIMARY KEY, v text);
CREATE TABLE pair (a int, b text, c int, PRIMARY KEY ((a, b), c));
CREATE TABLE kinds (k text PRIMARY KEY, u uuid, d double);
INSERT INTO t (k, v) VALUES (1, 'a');
INSERT INTO t (k, v) VALUES (2, 'b');
INSERT INTO t (k, v) VALUES (3, 'c');
INSERT INTO t (k, v) VALUES (-1, 'd');
INSERT INTO pair (a, b, c) VALUES (1, 'x', 1);
INSERT INTO pair (a, b, c) VALUES (1, '', 2);
INSERT INTO kinds (k) VALUES ('é');
INSERT INTO kinds (k) VALUES ('a longer key of more than sixteen bytes');
SELECT token(k), k FROM t;
--> -4069959284402364209 | 1
--> -3248873570005575792 | 2
--> 7297452126230313552 | -1
--> 9010454139840013625 | 3
SELECT token(a, b), c FROM pair;
--> -6115126023624040605 | 2
--> 746584927563629270 | 1
SELECT token(k) FROM kinds;
--> -3906179848270930257
--> 5461403030378599040
SELECT k FROM t WHERE token(k) > token(2);
--> -1
--> 3
SELECT k FROM t WHERE token(k) >= -9223372036854775808 AND token(k) <= 9223372036854775807;
--> 1
--> 2
--> -1
--> 3
SELECT k FROM t WHERE token(k) > -4069959284402364209 AND token(k) <= 0;
--> 2
SELECT k FROM t WHERE token(k) = token(3);
--> 3
SELECT k FROM t WHERE token(k) > 0 AND k = 3;
--> 3
SELECT c FROM pair WHERE token(a, b) > token(0, 'x') LIMIT 1;
-->
SELECT token(a) FROM pair;
--! 2200 token() takes a partition key, which is (int, text)
SELECT token(v) FROM t;
--! 2200 token() takes a partition key, which is (int)
SELECT token() FROM t;
--! 2200 token() takes a partition key, which is (int)
SELECT k FROM t WHERE token(v) > 0;
--! 2200 The token function arguments must be in the partition key order: k
SELECT k FROM t WHERE token(k) > 'x';
--! 2200 Invalid STRING constant (x) for "partition key token" of type bigint: a text is not a bigint
SELECT c FROM pair WHERE token(b, a) > 0;
--! 2200 The token function arguments must be in the partition key order: a, b
SELECT c FROM pair WHERE token(a) > 0;
--! 2200 The token function arguments must be in the partition key order: a, b
SELECT k FROM t WHERE token(k) IN (1, 2);
--! 2200 token() can only be compared with =, <, <=, > or >=
SELECT k FROM t WHERE token(k) > 9223372036854775808;
--! 2200 Invalid value for partition key token: 9223372036854775808 is out of the range of bigint
SELECT k FROM t WHERE 5 < token(k);
--! 2000 line 1:23: expected a column, found `5`
DELETE FROM t WHERE token(k) > 0;
--! 2200 The token function cannot be used in WHERE clauses for DELETE statements
SELECT system.token(k) FROM t;
--> -4069959284402364209
--> -3248873570005575792
--> 7297452126230313552
--> 9010454139840013625
SELECT min(token(k)), TOKEN(k) AS "T" FROM t;
--> -4069959284402364209 | -4069959284402364209
