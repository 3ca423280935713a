-- All SELECT clauses on one table. The five CQL partitions are in token order 5, 1, 2, 4, 3.
CREATE TABLE lines (p int, c int, d int, v text, PRIMARY KEY (p, c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC);
INSERT INTO lines (p, c, d, v) VALUES (1, 1, 1, 'a');
INSERT INTO lines (p, c, d, v) VALUES (1, 1, 2, 'b');
INSERT INTO lines (p, c, d, v) VALUES (1, 2, 1, 'c');
INSERT INTO lines (p, c, d, v) VALUES (1, 2, 2, 'd');
INSERT INTO lines (p, c, d, v) VALUES (1, 3, 1, 'e');
INSERT INTO lines (p, c, d, v) VALUES (2, 1, 1, 'f');
INSERT INTO lines (p, c, d, v) VALUES (2, 2, 1, 'g');
INSERT INTO lines (p, c, d, v) VALUES (3, 1, 1, 'h');
INSERT INTO lines (p, c, d) VALUES (4, 1, 1);
INSERT INTO lines (p, c, d, v) VALUES (5, 1, 1, 'j');

-- Scans and tokens.
SELECT p, v FROM lines;
--> 5 | j
--> 1 | e
--> 1 | c
--> 1 | d
--> 1 | a
--> 1 | b
--> 2 | g
--> 2 | f
--> 4 | null
--> 3 | h
SELECT p, token(p) FROM lines WHERE token(p) > token(2);
--> 4 | -2729420104000364805
--> 3 | 9010454139840013625
SELECT DISTINCT p FROM lines WHERE token(p) >= -7509452495886106294 AND token(p) < token(2);
--> 5
--> 1
SELECT v FROM lines WHERE token(p) > token(3);
-->
SELECT v FROM lines LIMIT 3;
--> j
--> e
--> c
SELECT p, v FROM lines PER PARTITION LIMIT 1;
--> 5 | j
--> 1 | e
--> 2 | g
--> 4 | null
--> 3 | h
SELECT p, v FROM lines PER PARTITION LIMIT 2 LIMIT 4;
--> 5 | j
--> 1 | e
--> 1 | c
--> 2 | g
SELECT DISTINCT p FROM lines LIMIT 2;
--> 5
--> 1
SELECT v FROM lines WHERE p = 1 ALLOW FILTERING;
--> e
--> c
--> d
--> a
--> b

-- IN returns CQL partitions in the order of their key values, and rows in clustering order.
SELECT p, v FROM lines WHERE p IN (3, 2, 9, 2);
--> 2 | g
--> 2 | f
--> 3 | h
SELECT v FROM lines WHERE p = 1 AND c IN (1, 3);
--> e
--> a
--> b
SELECT v FROM lines WHERE p = 1 AND c IN (1, 3) ORDER BY c ASC;
--> b
--> a
--> e
SELECT v FROM lines WHERE p IN (1, 2) AND c IN (2, 1) AND d = 1;
--> c
--> a
--> g
--> f
SELECT v FROM lines WHERE p IN ();
-->
SELECT v FROM lines WHERE p = 1 AND c IN () AND d = 1;
-->

-- Multi-column relations on columns with mixed sort orders.
SELECT c, d FROM lines WHERE p = 1 AND (c, d) > (1, 1);
--> 3 | 1
--> 2 | 1
--> 2 | 2
--> 1 | 2
SELECT c, d FROM lines WHERE p = 1 AND (c, d) > (1, 1) AND (c) < (3) ORDER BY c ASC;
--> 1 | 2
--> 2 | 2
--> 2 | 1
SELECT v FROM lines WHERE p = 1 AND (c, d) IN ((2, 2), (1, 1), (7, 7));
--> d
--> a
SELECT v FROM lines WHERE p = 1 AND (c, d) = (2, 2);
--> d

-- Aggregates.
SELECT count(*), count(v), min(c), max(v), sum(c), avg(c) FROM lines;
--> 10 | 9 | 1 | j | 15 | 1
SELECT p, count(*) FROM lines WHERE p IN (1, 2);
--> 1 | 7
SELECT count(*) AS n, min(v), sum(c) FROM lines WHERE p = 9;
--> 0 | null | 0
SELECT count(*) FROM lines LIMIT 2;
--> 10

-- Functions, casts, constants.
SELECT CAST(c AS text), CAST(c AS double), c FROM lines WHERE p = 5;
--> 1 | 1.0 | 1
SELECT intasblob(c), blobasint(intasblob(c)), 7 AS seven, 'x' AS x, (bigint) 3 FROM lines WHERE p = 5;
--> 0x00000001 | 1 | 7 | x | 3
SELECT blobasint(0x01) FROM lines WHERE p = 5;
--! 2200 int
SELECT totimestamp(mintimeuuid((timestamp) 1000)), tounixtimestamp((timestamp) 5) FROM lines WHERE p = 5;
--> 1000 | 5
SELECT mask_null(c), mask_replace(v, 'hidden'), mask_replace(token(p), 0) FROM lines WHERE p IN (4, 5);
--> null | hidden | 0
--> null | hidden | 0
SELECT mask_replace(c, 'hidden') FROM lines WHERE p = 5;
--! 2200 a text is not an int
INSERT INTO lines (p, c, d, v) VALUES (6, 1, 1, max('k'));
--! 2200 max() outside a list of selections
SELECT v, c, v FROM lines WHERE p = 5;
--> j | 1 | j

CREATE TABLE bags (k int PRIMARY KEY, s set<text>, m map<text, int>, l list<int>);
INSERT INTO bags (k, s, m, l) VALUES (1, {'a', 'b'}, {'x': 1, 'y': 2}, [7, 8]);
SELECT m['y'], m['z'], s['a'], s['c'], l[1], l[9] FROM bags WHERE k = 1;
--> 2 | null | a | null | 8 | null
SELECT k FROM bags WHERE s = {'a'} ALLOW FILTERING;
--! 2200 Collection column 's' (set<text>) cannot be restricted by a '=' relation

-- Each sibling is a separate result row in these queries too.
CREATE TABLE twins (p int, c int, v text, PRIMARY KEY (p, c));
INSERT INTO twins (p, c, v) VALUES (1, 1, 'old');
INSERT INTO twins (p, c, v) VALUES (1, 1, 'new');
INSERT INTO twins (p, c, v) VALUES (2, 1, 'one');
SELECT p, v, sibling_count() FROM twins;
--> 1 | new | 2
--> 1 | old | 2
--> 2 | one | 1
SELECT DISTINCT p FROM twins;
--> 1
--> 2
SELECT count(*) FROM twins;
--> 2
SELECT v FROM twins PER PARTITION LIMIT 1;
--> new
--> one
DELETE FROM twins WHERE p IN (1, 2) AND c = 1;
SELECT v FROM twins;
-->
