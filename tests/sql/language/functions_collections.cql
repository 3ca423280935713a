-- Collection functions: keys, values, count, sum, average, minimum and maximum.
CREATE TABLE t (k int PRIMARY KEY, l list<int>, s set<text>, m map<text, int>, fl frozen<list<double>>, v text, i int, at timestamp, b blob);
INSERT INTO t (k, l, s, m, fl, v, i, at, b) VALUES (1, [3, 1, 2, 1], {'b', 'a'}, {'x': 1, 'y': 5}, [1.5, 2.5], 'secret', 42, 1000, 0x0102);
INSERT INTO t (k, fl) VALUES (2, []);
SELECT map_keys(m), map_values(m) FROM t;
--> {x, y} | [1, 5]
--> null | null
SELECT collection_count(l), collection_count(s), collection_count(m), collection_count(fl) FROM t;
--> 4 | 2 | 2 | 2
--> null | null | null | 0
SELECT collection_min(l), collection_max(l), collection_sum(l), collection_avg(l) FROM t WHERE k = 1;
--> 1 | 3 | 7 | 1
SELECT collection_min(s), collection_max(s), collection_sum(fl), collection_avg(fl) FROM t WHERE k = 1;
--> a | b | 4.0 | 2.0
SELECT collection_sum(fl), collection_avg(fl), collection_min(fl) FROM t WHERE k = 2;
--> 0.0 | 0.0 | null
SELECT collection_sum(s) FROM t;
--! 2200 collection_sum() takes one set or list of numbers
SELECT collection_max(m) FROM t;
--! 2200 collection_max() takes one set or list
SELECT collection_count(v) FROM t;
--! 2200 collection_count() takes one collection
SELECT map_keys(l) FROM t;
--! 2200 map_keys() takes one map
SELECT length(v) FROM t;
--! 2200 Unknown function 'length'
SELECT octet_length(v) FROM t;
--! 2200 Unknown function 'octet_length'
SELECT mask_null(v), mask_default(v), mask_default(i), mask_default(at), mask_default(l), mask_default(b) FROM t WHERE k = 1;
--> null | **** | 0 | 0 | [] | 0x
SELECT mask_replace(v, 'none'), mask_inner(v, 1, 2), mask_outer(v, 1, 2), mask_inner(v, 1, null, '#') FROM t WHERE k = 1;
--> none | s***et | *ecr** | s#####
SELECT mask_hash(v) FROM t WHERE k = 1;
--> 0x2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b
SELECT mask_hash(v, 'nonsense') FROM t WHERE k = 1;
--! 2200 mask_hash() takes SHA-224, SHA-256, SHA-384 or SHA-512
SELECT mask_inner(i, 1, 1) FROM t;
--! 2200 mask_inner() takes (text, int, int [, text])
CREATE TABLE masked (k int PRIMARY KEY, v text MASKED WITH mask_inner(1, null));
--! 2200 a masked column is not supported yet
