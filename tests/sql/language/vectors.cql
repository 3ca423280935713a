-- Fixed-length vectors and similarity functions.
CREATE TABLE v (k int PRIMARY KEY, v vector<float, 3>, i vector<int, 2>, t vector<text, 2>);
INSERT INTO v (k, v, i, t) VALUES (1, [1, 2.5, -3], [1, 2], ['a', 'bcd']);
INSERT INTO v (k, v) VALUES (2, [0, 0, 1]);
INSERT INTO v (k, v) VALUES (3, [1, 0, 0]);
SELECT * FROM v;
--> 1 | [1, 2] | ['a', 'bcd'] | [1.0, 2.5, -3.0]
--> 2 | null | null | [0.0, 0.0, 1.0]
--> 3 | null | null | [1.0, 0.0, 0.0]
INSERT INTO v (k, v) VALUES (4, [1, 2]);
--! 2200 Invalid value for v: vector<float, 3> takes 3 elements, not 2
INSERT INTO v (k, v) VALUES (4, [1, 2, 3, 4]);
--! 2200 Invalid value for v: vector<float, 3> takes 3 elements, not 4
INSERT INTO v (k, v) VALUES (4, [1, 2, null]);
--! 2200 Invalid null value for value(v)
INSERT INTO v (k, v) VALUES (4, [1, 2, 'x']);
--! 2200 Invalid STRING constant (x) for "value(v)" of type float: a text is not a float
INSERT INTO v (k, v) VALUES (4, {1, 2, 3});
--! 2200 Invalid value for v: a set is not a vector<float, 3>; write [a, b]
INSERT INTO v (k, v) VALUES (4, null);
UPDATE v SET v[0] = 1 WHERE k = 1;
--! 2200 Invalid operation (v[…] = …) for column v of type vector<float, 3>
UPDATE v SET v = v + [1, 1, 1] WHERE k = 1;
--! 2200 Invalid operation (v = v + …) for column v of type vector<float, 3>
SELECT k, similarity_cosine(v, [1, 0, 0]), similarity_euclidean(v, [1, 0, 0]), similarity_dot_product(v, [1, 0, 0]) FROM v WHERE k IN (1, 3);
--> 1 | 0.62403476 | 0.06153846 | 1.0
--> 3 | 1.0 | 1.0 | 1.0
SELECT similarity_cosine(v, [1, 0]) FROM v;
--! 2200 similarity_cosine() takes two vectors of the same dimensions
SELECT similarity_cosine([1.0, 2.0], [2.0, 4.0]) FROM v WHERE k = 1;
--> 1.0
SELECT similarity_cosine(v, [0, 0, 0]) FROM v WHERE k = 3;
--! 2200 similarity_cosine() takes only non-zero vectors
CREATE TABLE bad (k int PRIMARY KEY, v vector<float, 0>);
--! 2200 vectors may only have positive dimensions; given 0
CREATE TABLE bad (k int PRIMARY KEY, v vector<float>);
--! 2200 Unknown type vector<float>
CREATE TABLE bad (k int PRIMARY KEY, v vector<float, -1>);
--! 2200 vectors may only have positive dimensions; given -1
CREATE TABLE keyed (k vector<int, 2> PRIMARY KEY, v int);
INSERT INTO keyed (k, v) VALUES ([1, 2], 3);
SELECT * FROM keyed WHERE k = [1, 2];
--> [1, 2] | 3
CREATE TABLE points (k int PRIMARY KEY, c int, v vector<float, 3>, i vector<int, 2>);
INSERT INTO points (k, c, v) VALUES (1, 1, [1, 2.5, -3]);
INSERT INTO points (k, c, v) VALUES (2, 1, [0, 0, 1]);
INSERT INTO points (k, c, v) VALUES (3, 2, [1, 0, 0.1]);
SELECT k FROM points WHERE v = [1, 0, 0] ALLOW FILTERING;
-->
-- A literal that begins with a whole number has the type of its widest constant.
SELECT similarity_euclidean(v, [1, 2.5, -3]), similarity_cosine([2, 5.0, -6], v), similarity_cosine(v, null) FROM points WHERE k = 1;
--> 1.0 | 1.0 | null
SELECT collection_sum([1, 0.5]), collection_max({1, 3000000000}), {'a': 1, 'b': 0.5} FROM points WHERE k = 1;
--> 1.5 | 3000000000 | {'a': 1.0, 'b': 0.5}
SELECT k FROM points WHERE c = CAST(similarity_cosine([1, 0.5], [2, 1]) AS int) + 1 ALLOW FILTERING;
--> 3
