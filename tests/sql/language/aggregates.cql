-- The aggregates count, sum, avg, min and max, including over nulls and over no rows.
CREATE TABLE n (k int, c int, i int, b bigint, t tinyint, f float, d double, de decimal, v varint, x text, at timestamp, u uuid, PRIMARY KEY (k, c));
SELECT count(*), min(i), max(x), sum(i), avg(i), avg(d), sum(de) FROM n;
--> 0 | null | null | 0 | 0 | 0.0 | 0
INSERT INTO n (k, c, i, b, t, f, d, de, v, x, at) VALUES (1, 1, 1, 10, 1, 1.5, 0.1, 1.10, 5, 'a', 1000);
INSERT INTO n (k, c, i, b, t, f, d, de, v, x, at) VALUES (1, 2, 2, 20, 2, 2.5, 0.2, 2.205, 6, 'b', 2000);
INSERT INTO n (k, c, i, b, t, f, d, de, v, x, at) VALUES (2, 1, -4, 31, 4, -1, 0.3, 10, 8, '', 500);
INSERT INTO n (k, c) VALUES (3, 1);
SELECT count(*), count(1), count(i), count(x) FROM n;
--> 4 | 4 | 3 | 3
SELECT min(i), max(i), sum(i), avg(i) FROM n;
--> -4 | 2 | -1 | 0
SELECT min(b), max(b), sum(b), avg(b), avg(t), sum(t) FROM n;
--> 10 | 31 | 61 | 20 | 2 | 7
SELECT sum(f), avg(f), sum(d), avg(d) FROM n;
--> 3.0 | 1.0 | 0.6 | 0.19999999999999998
SELECT sum(de), avg(de), sum(v), avg(v), min(de), max(v) FROM n;
--> 13.305 | 4.435 | 19 | 6 | 1.10 | 8
SELECT min(x), max(x), min(at), max(at) FROM n;
-->  | b | 500 | 2000
SELECT max(i) AS biggest, k, c FROM n WHERE k = 1;
--> 2 | 1 | 1
SELECT k, count(*) FROM n;
--> 1 | 4
SELECT count(*) AS "How many" FROM n LIMIT 1;
--> 4
SELECT COUNT(*) FROM n WHERE k = 9;
--> 0
SELECT sum(i), i FROM n WHERE k = 9;
--> 0 | null
SELECT min(c) FROM n WHERE k IN (1, 2) AND c = 1;
--> 1
SELECT system.max(i) FROM n;
--> 2
SELECT max(abs(i)), abs(max(i)) FROM n;
--> 4 | 2
SELECT sum(x) FROM n;
--! 2200 sum() takes one number
SELECT avg(at) FROM n;
--! 2200 avg() takes one number
SELECT max(*) FROM n;
--! 2000 line 1:12: expected a column, a function or a value, found `*`
SELECT max(i, b) FROM n;
--! 2200 max() takes one value
SELECT max() FROM n;
--! 2200 max() takes one value
SELECT max(max(i)) FROM n;
--! 2200 max() takes no other aggregate
SELECT count(DISTINCT i) FROM n;
--! 2000 line 1:23: expected `,` or `)`, found `i`
SELECT count(nothing) FROM n;
--! 2200 Undefined column name nothing in table aggregates.n
SELECT k FROM n WHERE max(i) = 2;
--! 2000 line 1:26: expected an operator (=, !=, <, <=, >, >=, IN, NOT IN, CONTAINS, LIKE or IS), found `(`
