-- The rows of a CQL partition are sorted by their clustering columns.
CREATE TABLE t (p int, c int, d text, v text, PRIMARY KEY (p, c, d));
INSERT INTO t (p, c, d, v) VALUES (1, 2, 'b', 'x');
INSERT INTO t (p, c, d, v) VALUES (1, -1, 'a', 'x');
INSERT INTO t (p, c, d, v) VALUES (1, 2, 'a', 'x');
INSERT INTO t (p, c, d, v) VALUES (2, 0, 'a', 'elsewhere');

SELECT c, d FROM t WHERE p = 1;
--> -1 | a
--> 2 | a
--> 2 | b
SELECT c, d FROM t WHERE p = 1 ORDER BY c DESC;
--> 2 | b
--> 2 | a
--> -1 | a
SELECT c, d FROM t WHERE p = 1 LIMIT 2;
--> -1 | a
--> 2 | a
SELECT c, d FROM t WHERE p = 1 AND c = 2;
--> 2 | a
--> 2 | b
SELECT c, d FROM t WHERE p = 1 AND c = 2 AND d > 'a';
--> 2 | b
SELECT c, d FROM t WHERE p = 1 AND c >= -1 AND c < 2;
--> -1 | a
SELECT v FROM t WHERE p = 1 AND c = 2 AND d = 'b';
--> x
SELECT v FROM t WHERE p = 3;
-->
SELECT v FROM t WHERE p = 1 AND d = 'a';
--! 2200 d

-- A table can set its clustering order.
CREATE TABLE newest (day text, at int, PRIMARY KEY (day, at)) WITH CLUSTERING ORDER BY (at DESC);
INSERT INTO newest (day, at) VALUES ('monday', 1);
INSERT INTO newest (day, at) VALUES ('monday', 3);
INSERT INTO newest (day, at) VALUES ('monday', -2);
SELECT at FROM newest WHERE day = 'monday';
--> 3
--> 1
--> -2
SELECT at FROM newest WHERE day = 'monday' ORDER BY at ASC LIMIT 1;
--> -2

-- A key of two columns.
CREATE TABLE pairs (a int, b text, v text, PRIMARY KEY ((a, b)));
INSERT INTO pairs (a, b, v) VALUES (1, 'x', 'both');
SELECT v FROM pairs WHERE b = 'x' AND a = 1;
--> both
SELECT v FROM pairs WHERE a = 1;
--! 2200 b
