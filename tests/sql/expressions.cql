-- Arithmetic, functions and JSON, in select lists and in values.
CREATE TABLE n (k int PRIMARY KEY, i int, t tinyint, b bigint, d decimal, at timestamp, day date, x text, m map<text, int>, s set<int>);
INSERT INTO n (k, i, t, b, d, at, day, x, m, s) VALUES (1, 7, 3, 10, 1.10, '2020-01-31 13:14:15Z', '2020-01-31', 'secret', {'a': 1, 'b': 2, 'c': 3}, {1, 2, 3});

-- The usual arithmetic rules apply. The result has the wider operand type.
SELECT i + t * 2, (i + t) * 2, i / 2, i % 4, -i, i - -t FROM n;
--> 13 | 20 | 3 | 3 | -7 | 10
SELECT CAST(t + t AS text), CAST(i + 0.5 AS text), CAST(b * d AS text), CAST(d / 3 AS text) FROM n;
--> 6 | 7.5 | 11.000 | 0.36666666666666666666666666666667
SELECT x + '!', CAST(day + 1mo AS text), CAST(at - 1d AS text) FROM n;
--> secret! | 2020-02-29 | 2020-01-30T13:14:15.000Z
SELECT i + x FROM n;
--! 2200 is not supported between i (int) and x (text)
SELECT b * 9223372036854775807 FROM n;
--! 1400 out of the range of bigint
SELECT i % 0 FROM n;
--! 1400 division by zero
SELECT day + 36h FROM n;
--! 1400 whole days, not 36h

-- Expressions in values, keys and row bounds.
INSERT INTO n (k, i, x) VALUES (1 + 1, 5 * (2 + 1), 'a' + 'b');
UPDATE n SET i = 3 * 4, m = {'z': 2 * 2} WHERE k = 9 / 3;
SELECT k, i, x FROM n WHERE k IN (1 + 1, 3);
--> 2 | 15 | ab
--> 3 | 12 | null
UPDATE n SET i = i + 1 WHERE k = 1;
--! 2200 Invalid operation
SELECT max(i) - min(i), CAST(count(*) AS int), abs(max(-i)) FROM n;
--> 8 | 3 | 7

-- Collection elements and slices, and collections built from columns.
SELECT m['b'..'z'], m[..'a'], s[2..], s[2], m['nope'] FROM n WHERE k = 1;
--> {'b': 2, 'c': 3} | {'a': 1} | {2, 3} | 2 | null

-- Functions under their Cassandra 5 names.
SELECT mask_inner(x, 1, 2), mask_outer(x, 1, 2), mask_default(x), mask_default(i), mask_null(i) FROM n WHERE k = 1;
--> s***et | *ecr** | **** | 0 | null
SELECT CAST(floor(at, 1h) AS text), CAST(floor(day, 1mo) AS text), CAST(floor(at, 2h, '2020-01-01 01:00Z') AS text) FROM n WHERE k = 1;
--> 2020-01-31T13:00:00.000Z | 2020-01-01 | 2020-01-31T13:00:00.000Z
SELECT floor(day, 1h) FROM n WHERE k = 1;
--! 2200 whole days for a date
SELECT mask_hash(x, 'nonsense') FROM n WHERE k = 1;
--! 2200 SHA-256

-- JSON input and output.
INSERT INTO n JSON '{"k": 4, "I": "5", "x": "\u00e9", "m": {"a": 1}, "s": [3, 1], "day": "2020-01-02"}';
SELECT JSON k, i, x AS "Text", m, s, day, t FROM n WHERE k = 4;
--> {"k": 4, "i": 5, "\"Text\"": "é", "m": {"a": 1}, "s": [1, 3], "day": "2020-01-02", "t": null}
INSERT INTO n (k, m) VALUES (5, from_json('{"a": 7}'));
SELECT to_json(m), toJson(x) FROM n WHERE k = 5;
--> {"a": 7} | null
INSERT INTO n JSON '{"k": 5, "nothing": 1}';
--! 2200 unrecognized column: nothing
INSERT INTO n JSON '{"i": 5}';
--! 2200 Invalid null value for k
INSERT INTO n JSON '{"k": 1.5}';
--! 2200 Error decoding JSON value for k
