-- Values of the type duration: months, days and nanoseconds.
CREATE TABLE d (k int PRIMARY KEY, d duration);
INSERT INTO d (k, d) VALUES (1, 1y2mo3w4d5h6m7s8ms9us10ns);
INSERT INTO d (k, d) VALUES (2, 89h4m48s);
INSERT INTO d (k, d) VALUES (3, -2d12h);
INSERT INTO d (k, d) VALUES (4, 5µs);
INSERT INTO d (k, d) VALUES (5, P1Y2M3DT4H5M6S);
INSERT INTO d (k, d) VALUES (6, PT26H);
INSERT INTO d (k, d) VALUES (7, P3W);
INSERT INTO d (k, d) VALUES (8, P0001-02-03T04:05:06);
INSERT INTO d (k, d) VALUES (9, -P1M);
INSERT INTO d (k, d) VALUES (10, 0s);
INSERT INTO d (k, d) VALUES (11, 2MO10D);
INSERT INTO d (k, d) VALUES (12, 1H30M);
INSERT INTO d (k, d) VALUES (13, 14mo);
SELECT * FROM d;
--> 5 | 1y2mo3d4h5m6s
--> 10 | 0s
--> 13 | 1y2mo
--> 11 | 2mo10d
--> 1 | 1y2mo25d5h6m7s8ms9us10ns
--> 8 | 1y2mo3d4h5m6s
--> 2 | 89h4m48s
--> 4 | 5us
--> 7 | 21d
--> 6 | 26h
--> 9 | -1mo
--> 12 | 1h30m
--> 3 | -2d12h
INSERT INTO d (k, d) VALUES (20, '1d');
--! 2200 Invalid STRING constant (1d) for "d" of type duration: a text is not a duration
INSERT INTO d (k, d) VALUES (20, 1d1y);
--! 2000 line 1:34: expected a number or a duration, found `1d1y`
INSERT INTO d (k, d) VALUES (20, 1d2d);
--! 2000 line 1:34: expected a number or a duration, found `1d2d`
INSERT INTO d (k, d) VALUES (20, 5);
--! 2200 Invalid INTEGER constant (5) for "d" of type duration: an integer is not a duration
INSERT INTO d (k, d) VALUES (20, 1x);
--! 2000 line 1:34: expected a number or a duration, found `1x`
INSERT INTO d (k, d) VALUES (20, 99999999999999999999d);
--! 2000 line 1:34: expected a number or a duration, found `99999999999999999999d`
INSERT INTO d (k, d) VALUES (20, 2147483648mo);
--! 2000 line 1:34: expected a number or a duration, found `2147483648mo`
SELECT d FROM d WHERE k = 20;
-->
CREATE TABLE by_duration (d duration PRIMARY KEY);
--! 2200 duration type is not supported for PRIMARY KEY column 'd'
CREATE TABLE by_duration (k int, d duration, PRIMARY KEY (k, d));
--! 2200 duration type is not supported for PRIMARY KEY column 'd'
CREATE TABLE sets (k int PRIMARY KEY, s set<duration>);
--! 2200 Durations are not allowed inside sets or as keys of maps: set<duration>
CREATE TABLE lists (k int PRIMARY KEY, l list<duration>, m map<text, duration>);
INSERT INTO lists (k, l, m) VALUES (1, [1d, 1h, 1d], {'tea': 4m, 'egg': 6m30s});
SELECT l, m FROM lists;
--> [1d, 1h, 1d] | {'egg': 6m30s, 'tea': 4m}
SELECT d FROM d WHERE d > 1d ALLOW FILTERING;
--! 2200 Slice restrictions are not supported on duration columns
SELECT k FROM d WHERE d = 89h4m48s ALLOW FILTERING;
--> 2
