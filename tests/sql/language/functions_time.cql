-- Date, time and timeuuid functions.
CREATE TABLE t (k int PRIMARY KEY, at timestamp, day date, u timeuuid, ti time, b bigint, n int);
INSERT INTO t (k, at, day, u, ti, b) VALUES (1, '2020-02-29 13:14:15.678Z', '2020-02-29', 50554d6e-29bb-11e5-b345-feff819cdc9f, '13:14:15.678901234', 1582982055678);
INSERT INTO t (k, at, day) VALUES (2, '1969-12-31 23:59:59.999Z', '1969-12-31');
INSERT INTO t (k) VALUES (3);
SELECT to_date(at), to_date(u), toDate(at) FROM t;
--> 2020-02-29 | 2015-07-14 | 2020-02-29
--> 1969-12-31 | null | 1969-12-31
--> null | null | null
SELECT to_timestamp(day), to_timestamp(u), toTimestamp(day) FROM t;
--> 1582934400000 | 1436832018805 | 1582934400000
--> -86400000 | null | -86400000
--> null | null | null
SELECT to_unix_timestamp(at), to_unix_timestamp(day), to_unix_timestamp(u), toUnixTimestamp(at) FROM t;
--> 1582982055678 | 1582934400000 | 1436832018805 | 1582982055678
--> -1 | -86400000 | null | -1
--> null | null | null | null
SELECT min_timeuuid(at), max_timeuuid(at), minTimeuuid('2020-01-01 00:00+0000') FROM t WHERE k = 1;
--> 62a661e0-5af5-11ea-8080-808080808080 | 62a688ef-5af5-11ea-7f7f-7f7f7f7f7f7f | a747c000-2c29-11ea-8080-808080808080
SELECT to_date(b) FROM t WHERE k = 1;
--> 2020-02-29
SELECT to_timestamp(b) FROM t WHERE k = 1;
--! 2200 to_timestamp() takes one timestamp, timeuuid or date
SELECT floor(at, 1h), floor(at, 1d), floor(at, 15m), floor(at, 1mo) FROM t WHERE k = 1;
--> 1582981200000 | 1582934400000 | 1582981200000 | 1580515200000
SELECT floor(at, 2h, '2020-01-01 01:00Z'), floor(day, 1y), floor(day, 2d), floor(ti, 1h) FROM t WHERE k = 1;
--> 1582981200000 | 2020-01-01 | 2020-02-28 | 13:00:00.000000000
SELECT floor(u, 1h), floor(u, 1mo), floor(u, 2h, '2015-01-01 01:00Z'), floor(u, 1h, null) FROM t WHERE k = 1;
--> 1436832000000 | 1435708800000 | 1436828400000 | null
SELECT floor(50554d6e-29bb-11e5-b345-feff819cdc9f, 1s) FROM t WHERE k = 1;
--> 1436832018000
SELECT floor(u, 1h, u) FROM t WHERE k = 1;
--! 2200 (timeuuid, duration [, timestamp])
SELECT date_trunc('hour', at) FROM t;
--! 2200 GROUP BY floor(c, 1h)
SELECT floor(at, 1h), floor(u, 1h) FROM t WHERE k = 3;
--> null | null
SELECT floor(day, 1h) FROM t WHERE k = 1;
--! 2200 floor() takes whole days for a date, not 1h
SELECT floor(at, -1h) FROM t WHERE k = 1;
--! 2200 floor() takes no negative durations
SELECT dateOf(u) FROM t;
--> 1436832018805
--> null
--> null
SELECT unixTimestampOf(u) FROM t;
--> 1436832018805
--> null
--> null
SELECT to_date(n) FROM t;
--! 2200 to_date() takes one timestamp, timeuuid, date or bigint
SELECT to_date() FROM t;
--! 2200 to_date() takes one timestamp, timeuuid, date or bigint
SELECT to_date(at, day) FROM t;
--! 2200 to_date() takes one timestamp, timeuuid, date or bigint
SELECT k FROM t WHERE k = 1 AND at < to_timestamp(now()) ALLOW FILTERING;
--> 1
INSERT INTO t (k, at, day) VALUES (4, to_timestamp(50554d6e-29bb-11e5-b345-feff819cdc9f), to_date(50554d6e-29bb-11e5-b345-feff819cdc9f));
SELECT at, day FROM t WHERE k = 4;
--> 1436832018805 | 2015-07-14
SELECT current_date(), current_time(), current_timestamp(), current_timeuuid(), now(), uuid() FROM t WHERE k = 99;
-->
SELECT currentDate(), currentTime(), currentTimestamp(), currentTimeUUID() FROM t WHERE k = 99;
-->
SELECT now FROM t;
--! 2200 Undefined column name now in table functions_time.t
SELECT nosuchfunction(at) FROM t;
--! 2200 Unknown function 'nosuchfunction'
CREATE TABLE log (k int, u timeuuid, v text, PRIMARY KEY (k, u));
INSERT INTO log (k, u, v) VALUES (1, 50554d6e-29bb-11e5-b345-feff819cdc9f, 'in between');
SELECT v FROM log WHERE k = 1 AND u > max_timeuuid('2015-07-14 00:00+0000') AND u < min_timeuuid('2015-07-15 00:00+0000');
--> in between
SELECT v FROM log WHERE k = 1 AND u > max_timeuuid('2015-07-15 00:00+0000');
-->
