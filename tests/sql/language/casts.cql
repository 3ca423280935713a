-- CAST converts a value to a compatible type.
CREATE TABLE t (k int PRIMARY KEY, ti tinyint, s smallint, i int, b bigint, v varint, f float, d double, de decimal, x text, a ascii, u uuid, tu timeuuid, at timestamp, day date, tm time, ip inet, flag boolean, bl blob, du duration);
INSERT INTO t (k, ti, s, i, b, v, f, d, de, x, a, u, tu, at, day, tm, ip, flag, bl, du) VALUES (1, 1, 300, 70000, 5000000000, 123456789012345678901234567890, 1.5, 2.75, 3.999, '5', 'a', 550e8400-e29b-41d4-a716-446655440000, 50554d6e-29bb-11e5-b345-feff819cdc9f, '2020-01-02 03:04:05.678Z', '2020-01-02', '03:04:05', '10.0.0.1', true, 0x0102, 1h30m);
INSERT INTO t (k) VALUES (2);
SELECT CAST(ti AS int), CAST(ti AS double), CAST(ti AS text), CAST(ti AS decimal), CAST(ti AS varint) FROM t;
--> 1 | 1.0 | 1 | 1 | 1
--> null | null | null | null | null
SELECT CAST(i AS smallint) FROM t WHERE k = 1;
--! 2200 Invalid value for CAST(… AS smallint): the number is out of the range of smallint
SELECT CAST(s AS int), CAST(i AS bigint), CAST(i AS float), CAST(i AS text) FROM t WHERE k = 1;
--> 300 | 70000 | 70000.0 | 70000
SELECT CAST(b AS int) FROM t WHERE k = 1;
--! 2200 Invalid value for CAST(… AS int): the number is out of the range of int
SELECT CAST(b AS float), CAST(b AS decimal), CAST(b AS ascii) FROM t WHERE k = 1;
--> 5000000000.0 | 5000000000 | 5000000000
SELECT CAST(v AS bigint) FROM t WHERE k = 1;
--! 2200 Invalid value for CAST(… AS bigint): the number is out of the range of bigint
SELECT CAST(v AS double), CAST(v AS decimal), CAST(v AS text) FROM t WHERE k = 1;
--> 1.2345678901234568e29 | 123456789012345678901234567890 | 123456789012345678901234567890
SELECT CAST(f AS int), CAST(f AS double), CAST(f AS decimal), CAST(f AS text), CAST(f AS varint) FROM t WHERE k = 1;
--> 1 | 1.5 | 1.5 | 1.5 | 1
SELECT CAST(d AS int), CAST(d AS float), CAST(d AS decimal), CAST(d AS text), CAST(d AS bigint) FROM t WHERE k = 1;
--> 2 | 2.75 | 2.75 | 2.75 | 2
SELECT CAST(de AS int), CAST(de AS double), CAST(de AS varint), CAST(de AS text) FROM t WHERE k = 1;
--> 3 | 3.999 | 3 | 3.999
SELECT CAST(at AS date), CAST(at AS text), CAST(day AS timestamp), CAST(day AS text), CAST(tm AS text) FROM t WHERE k = 1;
--> 2020-01-02 | 2020-01-02T03:04:05.678Z | 1577923200000 | 2020-01-02 | 03:04:05.000000000
SELECT CAST(tu AS timestamp), CAST(tu AS date), CAST(tu AS text), CAST(u AS text) FROM t WHERE k = 1;
--> 1436832018805 | 2015-07-14 | 50554d6e-29bb-11e5-b345-feff819cdc9f | 550e8400-e29b-41d4-a716-446655440000
SELECT CAST(flag AS text), CAST(ip AS text), CAST(a AS text) FROM t WHERE k = 1;
--> true | 10.0.0.1 | a
SELECT CAST(i AS int), CAST(x AS text) FROM t WHERE k = 1;
--> 70000 | 5
SELECT CAST(i AS text) AS t, CAST(CAST(i AS bigint) AS text) FROM t WHERE k = 1;
--> 70000 | 70000
SELECT CAST(x AS int) FROM t;
--! 2200 text cannot be cast to int
SELECT CAST(bl AS text) FROM t;
--! 2200 blob cannot be cast to text
SELECT CAST(flag AS int) FROM t;
--! 2200 boolean cannot be cast to int
SELECT CAST(at AS bigint) FROM t;
--> 1577934245678
--> null
SELECT CAST(du AS text) FROM t;
--! 2200 duration cannot be cast to text
SELECT CAST(x AS ascii) FROM t;
--! 2200 text cannot be cast to ascii
SELECT CAST(i AS nonsense) FROM t;
--! 2000 line 1:18: expected one of CQL's own types, found `nonsense`
SELECT CAST(i) FROM t;
--! 2000 line 1:14: expected AS, found `)`
SELECT CAST(count(*) AS int), sum(CAST(ti AS double)) FROM t;
--> 2 | 1.0
SELECT (int) 5, (text) 'a', (bigint) 5, (list<int>) [1, 2], (double) 1 FROM t WHERE k = 1;
--> 5 | a | 5 | [1, 2] | 1.0
SELECT (int) 'a' FROM t;
--! 2200 Invalid STRING constant (a) for "[selection]" of type int: a text is not an int
INSERT INTO t (k, b) VALUES (3, (int) 5);
--! 2200 Invalid value for b: a value of another type is not a bigint
INSERT INTO t (k, i) VALUES (3, (bigint) 5);
--! 2200 Invalid value for i: a value of another type is not an int
INSERT INTO t (k, x) VALUES (3, CAST(5 AS text));
