-- Write times and TTLs of values.
CREATE TABLE t (k int, c int, v text, w int, s set<int>, m map<text, int>, f frozen<list<int>>, st text STATIC, PRIMARY KEY (k, c));
INSERT INTO t (k, c, v, w, f) VALUES (1, 1, 'a', 1, [1]) USING TIMESTAMP 100;
--siblings! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
--merge! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
UPDATE t USING TIMESTAMP 200 SET w = 2, s = s + {1, 2} WHERE k = 1 AND c = 1;
--siblings! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
--merge! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
UPDATE t USING TIMESTAMP 300 SET s = s + {3}, m['x'] = 1, st = 'static' WHERE k = 1 AND c = 1;
--siblings! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
--merge! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
SELECT writetime(v), writetime(w), writetime(f), WRITETIME(st) FROM t;
--siblings>
--lww> 100 | 200 | 100 | 300
--merge>
SELECT writetime(s), maxwritetime(s), maxwritetime(v) FROM t;
--siblings>
--lww> [200, 200, 300] | 300 | 100
--merge>
SELECT writetime(m['x']), writetime(s[1]), writetime(s[1..2]) FROM t;
--siblings>
--lww> 300 | 200 | [200, 200]
--merge>
SELECT ttl(v), ttl(w), ttl(m['x']) FROM t;
--siblings>
--lww> null | null | null
--merge>
UPDATE t USING TTL 1005000 AND TIMESTAMP 400 SET v = 'b', m['y'] = 2 WHERE k = 1 AND c = 1;
--siblings! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
--merge! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
SELECT ttl(v) / 10000, v, w FROM t;
--siblings>
--lww> 100 | b | 2
--merge>
SELECT ttl(v), ttl(w) FROM t WHERE k = 9;
-->
SELECT writetime(v) AS at, max(writetime(w)), min(writetime(v)) FROM t;
--siblings> null | null | null
--lww> 400 | 200 | 400
--merge> null | null | null
SELECT maxwritetime(f), maxwritetime(m), maxwritetime(st) FROM t;
--siblings>
--lww> 100 | 400 | 300
--merge>
SELECT writetime(k) FROM t;
--! 2200 Cannot use selection function writetime on PRIMARY KEY part k
SELECT writetime(c) FROM t;
--! 2200 Cannot use selection function writetime on PRIMARY KEY part c
SELECT ttl(k) FROM t;
--! 2200 Cannot use selection function ttl on PRIMARY KEY part k
SELECT writetime(nothing) FROM t;
--! 2200 Undefined column name nothing in table ttl_writetime.t
SELECT writetime(*) FROM t;
--! 2000 line 1:18: expected a column, a function or a value, found `*`
SELECT writetime('x') FROM t;
--! 2200 writetime() takes one column
SELECT writetime(v, w) FROM t;
--! 2200 writetime() takes one column
SELECT v FROM t WHERE writetime(v) > 100 ALLOW FILTERING;
--! 2000 line 1:32: expected an operator (=, !=, <, <=, >, >=, IN, NOT IN, CONTAINS, LIKE or IS), found `(`
INSERT INTO t (k, c, v) VALUES (2, 1, 'future') USING TIMESTAMP -5;
--siblings! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
--merge! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
SELECT v, writetime(v) FROM t WHERE k = 2;
--siblings>
--lww> future | -5
--merge>
INSERT INTO t (k, c) VALUES (3, 1) USING TIMESTAMP 500;
--siblings! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
--merge! 2200 USING TIMESTAMP is not allowed on ttl_writetime.t: timestamps order writes only in a table WITH conf
SELECT k, c, v, writetime(v), ttl(v) FROM t WHERE k = 3;
--siblings>
--lww> 3 | 1 | null | null | null
--merge>
