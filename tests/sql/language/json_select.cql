-- SELECT JSON returns each row as an object.
CREATE TABLE t (k int PRIMARY KEY, v text, "Cased" int, f float, d double, b blob, at timestamp, day date, ti time, u uuid, ip inet, flag boolean, l list<int>, s set<text>, m map<int, text>, mm map<text, frozen<list<double>>>, tu tuple<int, text>, n decimal, vi varint, du duration, big bigint);
INSERT INTO t (k, v, "Cased", f, d, b, at, day, ti, u, ip, flag) VALUES (1, 'say "hi" \ é 	tab', 2, 0.1, 1e20, 0x00ff, '2020-01-02 03:04:05.678Z', '2020-01-02', '03:04:05.6', 550e8400-e29b-41d4-a716-446655440000, '10.0.0.1', true);
INSERT INTO t (k, l, s, m, mm, tu, n, vi, du, big) VALUES (2, [3, 1], {'b', 'a'}, {2: 'x', 1: 'y'}, {'a': [1, 2.5]}, (1, null), 1.50, 123456789012345678901234567890, 1mo2d3h, 9007199254740993);
INSERT INTO t (k, d, f) VALUES (3, NaN, Infinity);
INSERT INTO t (k, d, f, n) VALUES (4, 100, -0.0, 1E+5);
SELECT JSON * FROM t WHERE k = 1;
--> {"k": 1, "\"Cased\"": 2, "at": "2020-01-02 03:04:05.678Z", "b": "0x00ff", "big": null, "d": 1.0E20, "day": "2020-01-02", "du": null, "f": 0.1, "flag": true, "ip": "10.0.0.1", "l": null, "m": null, "mm": null, "n": null, "s": null, "ti": "03:04:05.600000000", "tu": null, "u": "550e8400-e29b-41d4-a716-446655440000", "v": "say \"hi\" \\ é \ttab", "vi": null}
SELECT JSON * FROM t WHERE k = 2;
--> {"k": 2, "\"Cased\"": null, "at": null, "b": null, "big": 9007199254740993, "d": null, "day": null, "du": "1mo2d3h", "f": null, "flag": null, "ip": null, "l": [3, 1], "m": {"1": "y", "2": "x"}, "mm": {"a": [1.0, 2.5]}, "n": 1.50, "s": ["a", "b"], "ti": null, "tu": [1, null], "u": null, "v": null, "vi": 123456789012345678901234567890}
SELECT JSON k, d, f, n FROM t;
--> {"k": 1, "d": 1.0E20, "f": 0.1, "n": null}
--> {"k": 2, "d": null, "f": null, "n": 1.50}
--> {"k": 4, "d": 100.0, "f": -0.0, "n": 1E+5}
--> {"k": 3, "d": null, "f": null, "n": null}
SELECT JSON k, "Cased", v AS "Text", v AS word FROM t WHERE k = 1;
--> {"k": 1, "\"Cased\"": 2, "\"Text\"": "say \"hi\" \\ é \ttab", "word": "say \"hi\" \\ é \ttab"}
SELECT JSON count(*) FROM t;
--> {"count": 4}
SELECT JSON k, writetime(v), ttl(v) FROM t WHERE k = 9;
-->
SELECT to_json(v), to_json(at), toJson(b), to_json(u) FROM t WHERE k = 1;
--> "say \"hi\" \\ é \ttab" | "2020-01-02 03:04:05.678Z" | "0x00ff" | "550e8400-e29b-41d4-a716-446655440000"
SELECT to_json(l), to_json(s), to_json(m), to_json(tu), to_json(du), to_json(n) FROM t WHERE k = 2;
--> [3, 1] | ["a", "b"] | {"1": "y", "2": "x"} | [1, null] | "1mo2d3h" | 1.50
SELECT to_json(day), to_json(ti), to_json(ip), to_json(flag), to_json(v) FROM t WHERE k IN (1, 3);
--> "2020-01-02" | "03:04:05.600000000" | "10.0.0.1" | true | "say \"hi\" \\ é \ttab"
--> null | null | null | null | null
SELECT JSON DISTINCT k FROM t;
--> {"k": 1}
--> {"k": 2}
--> {"k": 4}
--> {"k": 3}
SELECT JSON k, to_json(l) FROM t WHERE k = 2;
--> {"k": 2, "system.to_json(l)": "[3, 1]"}
SELECT JSON nothing FROM t;
--! 2200 Undefined column name nothing in table json_select.t
SELECT JSON FROM t;
--! 2200 Undefined column name json in table json_select.t
SELECT json FROM t;
--! 2200 Undefined column name json in table json_select.t
