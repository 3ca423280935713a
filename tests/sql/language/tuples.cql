-- Tuples: a fixed number of values of different types, stored as one value.
CREATE TABLE t (k int PRIMARY KEY, t tuple<int, text, double>, f frozen<tuple<int, int>>, n tuple<int, tuple<text, list<int>>>);
INSERT INTO t (k, t, f, n) VALUES (1, (1, 'one', 1.5), (1, 2), (1, ('x', [1, 2])));
INSERT INTO t (k, t, f) VALUES (2, (2, null, null), (null, 2));
INSERT INTO t (k, t) VALUES (3, (3, 'three'));
INSERT INTO t (k, t) VALUES (4, (4));
INSERT INTO t (k, t) VALUES (5, null);
SELECT * FROM t;
--> 5 | null | null | null
--> 1 | (1, 2) | (1, ('x', [1, 2])) | (1, 'one', 1.5)
--> 2 | (null, 2) | null | (2, null, null)
--> 4 | null | null | (4, null, null)
--> 3 | null | null | (3, 'three', null)
UPDATE t SET t = (10, 'ten', 10) WHERE k = 1;
SELECT k, t FROM t WHERE k = 1;
--siblings> 1 | (10, 'ten', 10.0)
--siblings> 1 | (1, 'one', 1.5)
--lww> 1 | (10, 'ten', 10.0)
INSERT INTO t (k, t) VALUES (6, (1, 'a', 1.5, 'more'));
--! 2200 Invalid value for t: tuple<int, text, double> takes 3 values, not 4
INSERT INTO t (k, t) VALUES (6, ('a', 1, 1.5));
--! 2200 Invalid STRING constant (a) for "t[0]" of type int: a text is not an int
INSERT INTO t (k, t) VALUES (6, [1, 'a']);
--! 2200 Invalid value for t: a list is not a tuple<int, text, double>; write (a, b)
INSERT INTO t (k, t) VALUES (6, ());
--! 2000 line 1:34: expected a value, found `)`
INSERT INTO t (k, t) VALUES (6, 'x');
--! 2200 Invalid STRING constant (x) for "t" of type frozen<tuple<int, text, double>>: a text is not a tuple<
UPDATE t SET t[0] = 1 WHERE k = 1;
--! 2200 Invalid operation (t[…] = …) for column t of type frozen<tuple<int, text, double>>
UPDATE t SET t = t + (1) WHERE k = 1;
--! 2200 Invalid operation (t = t + …) for column t of type frozen<tuple<int, text, double>>
CREATE TABLE pairs (k tuple<int, text>, c frozen<tuple<int, text>>, v int, PRIMARY KEY (k, c));
INSERT INTO pairs (k, c, v) VALUES ((1, 'a'), (2, 'b'), 1);
INSERT INTO pairs (k, c, v) VALUES ((1, 'a'), (2, null), 2);
INSERT INTO pairs (k, c, v) VALUES ((1, 'a'), (1, 'z'), 3);
SELECT * FROM pairs WHERE k = (1, 'a');
--> (1, 'a') | (1, 'z') | 3
--> (1, 'a') | (2, null) | 2
--> (1, 'a') | (2, 'b') | 1
SELECT v FROM pairs WHERE k = (1, 'a') AND c > (2, 'a');
--> 1
SELECT v FROM pairs WHERE k = (1, 'a') AND c IN ((1, 'z'), (2, 'b'));
--> 3
--> 1
CREATE TABLE empty (k int PRIMARY KEY, t tuple<>);
--! 2000 line 1:47: expected `,` or `)`, found `<>`
