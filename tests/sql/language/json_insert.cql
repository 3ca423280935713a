-- INSERT JSON reads a row from an object. Omitted columns are null, or unset with DEFAULT UNSET.
CREATE TABLE t (k int PRIMARY KEY, v text, "Cased" int, d double, b blob, at timestamp, day date, u uuid, ip inet, flag boolean, l list<int>, s set<text>, m map<int, text>, tu tuple<int, text>, n decimal, du duration);
INSERT INTO t JSON '{"k": 1, "v": "text", "\"Cased\"": 2, "d": 1.5, "flag": true, "l": [3, 1], "s": ["b", "a"], "m": {"2": "x"}, "tu": [1, "y"]}';
INSERT INTO t JSON '{"k": 2, "b": "0x00ff", "at": "2020-01-02 03:04:05.678Z", "day": "2020-01-02", "u": "550e8400-e29b-41d4-a716-446655440000", "ip": "10.0.0.1", "n": 1.50, "du": "1h30m"}';
INSERT INTO t JSON '{"k": "3", "d": "1.5", "flag": "false", "at": 1577934245678, "v": null}';
INSERT INTO t JSON '{"k": 3, "at": 1000}';
INSERT INTO t JSON $${"K": 4, "V": "it's upper case"}$$;
INSERT INTO t JSON '{"k": 5, "v": "\u00e9 \"\\"}';
SELECT * FROM t;
--siblings> 5 | null | null | null | null | null | null | null | null | null | null | null | null | null | null | é "\
--siblings> 1 | 2 | null | null | 1.5 | null | null | true | null | [3, 1] | {2: 'x'} | null | {a, b} | (1, 'y') | null | text
--siblings> 2 | null | 1577934245678 | 0x00ff | null | 2020-01-02 | 1h30m | null | 10.0.0.1 | null | null | 1.50 | null | null | 550e8400-e29b-41d4-a716-446655440000 | null
--siblings> 4 | null | null | null | null | null | null | null | null | null | null | null | null | null | null | it's upper case
--siblings> 3 | null | 1000 | null | null | null | null | null | null | null | null | null | null | null | null | null
--siblings> 3 | null | 1577934245678 | null | 1.5 | null | null | false | null | null | null | null | null | null | null | null
--lww> 5 | null | null | null | null | null | null | null | null | null | null | null | null | null | null | é "\
--lww> 1 | 2 | null | null | 1.5 | null | null | true | null | [3, 1] | {2: 'x'} | null | {a, b} | (1, 'y') | null | text
--lww> 2 | null | 1577934245678 | 0x00ff | null | 2020-01-02 | 1h30m | null | 10.0.0.1 | null | null | 1.50 | null | null | 550e8400-e29b-41d4-a716-446655440000 | null
--lww> 4 | null | null | null | null | null | null | null | null | null | null | null | null | null | null | it's upper case
--lww> 3 | null | 1000 | null | null | null | null | null | null | null | null | null | null | null | null | null
INSERT INTO t (k, v, d) VALUES (6, 'kept', 1);
INSERT INTO t JSON '{"k": 6, "d": 2}' DEFAULT UNSET;
SELECT k, v, d FROM t WHERE k = 6;
--siblings> 6 | null | 2.0
--siblings> 6 | kept | 1.0
--lww> 6 | kept | 2.0
INSERT INTO t JSON '{"k": 6, "d": 3}' DEFAULT NULL;
SELECT k, v, d FROM t WHERE k = 6;
--siblings> 6 | null | 3.0
--siblings> 6 | null | 2.0
--siblings> 6 | kept | 1.0
--lww> 6 | null | 3.0
INSERT INTO t JSON '{"k": 7}' USING TIMESTAMP 5;
--siblings! 2200 USING TIMESTAMP is not allowed on json_insert.t: timestamps order writes only in a table WITH confli
--merge! 2200 USING TIMESTAMP is not allowed on json_insert.t: timestamps order writes only in a table WITH confli
INSERT INTO t (k, l, m) VALUES (8, from_json('[1, 2]'), fromJson('{"1": "a"}'));
SELECT k, l, m FROM t WHERE k = 8;
--> 8 | [1, 2] | {1: 'a'}
INSERT INTO t JSON '{"v": "no key"}';
--! 2200 Invalid null value for k
INSERT INTO t JSON '{"k": null}';
--! 2200 Invalid null value for k
INSERT INTO t JSON '{"k": 9, "nothing": 1}';
--! 2200 Error decoding JSON value for a row: JSON values map contains unrecognized column: nothing
INSERT INTO t JSON '{"k": 9, "v": 5}';
--! 2200 Error decoding JSON value for v: expected a text, found a number
INSERT INTO t JSON '{"k": 9, "d": "much"}';
--! 2200 Error decoding JSON value for d: 'much' is not a double
INSERT INTO t JSON '{"k": 1.5}';
--! 2200 Error decoding JSON value for k: '1.5' is not an int
INSERT INTO t JSON '{"k": 9, "l": [1, null]}';
--! 2200 Error decoding JSON value for l: null inside list<int>
INSERT INTO t JSON '{"k": 9, "l": {"a": 1}}';
--! 2200 Error decoding JSON value for l: expected a list<int>, found an object
INSERT INTO t JSON '{"k": 9';
--! 2200 Error decoding JSON value for a row: expected `,` or `}` at character 8
INSERT INTO t JSON '[1, 2]';
--! 2200 Error decoding JSON value for a row: expected an object, found a list
INSERT INTO t JSON '';
--! 2200 Error decoding JSON value for a row: expected a value at character 1
INSERT INTO t JSON {"k": 9};
--! 2000 line 1:20: expected a text or a bind marker, found `{`
INSERT INTO t JSON '{"k": 10, "k": 11}';
SELECT k, v FROM t WHERE k IN (9, 10, 11);
--> 11 | null
BEGIN BATCH INSERT INTO t (k, v, d) VALUES (60, 'kept', 1); INSERT INTO t JSON '{"k": 60, "d": 2}' DEFAULT UNSET APPLY BATCH;
SELECT k, v, d FROM t WHERE k = 60;
--> 60 | kept | 2.0
