-- Values of the type timestamp, in all accepted formats.
CREATE TABLE t (k int PRIMARY KEY, at timestamp);
INSERT INTO t (k, at) VALUES (1, '2011-02-03 04:05+0000');
INSERT INTO t (k, at) VALUES (2, '2011-02-03 04:05:00+0100');
INSERT INTO t (k, at) VALUES (3, '2011-02-03 04:05:00.123-0230');
INSERT INTO t (k, at) VALUES (4, '2011-02-03T04:05Z');
INSERT INTO t (k, at) VALUES (5, '2011-02-03T04:05:06+01:00');
INSERT INTO t (k, at) VALUES (6, '2011-02-03T04:05:06.789+01');
INSERT INTO t (k, at) VALUES (7, '2011-02-03');
INSERT INTO t (k, at) VALUES (8, '2011-02-03+0200');
INSERT INTO t (k, at) VALUES (9, '2011-02-03 04:05:06 UTC');
INSERT INTO t (k, at) VALUES (10, '2011-02-03 04:05:06 GMT');
INSERT INTO t (k, at) VALUES (11, 1296705900000);
INSERT INTO t (k, at) VALUES (12, -1);
INSERT INTO t (k, at) VALUES (13, '1296705900000');
INSERT INTO t (k, at) VALUES (14, '2011-02-03 04:05:06.7');
INSERT INTO t (k, at) VALUES (15, '2011-02-03 04:05:06.78Z');
INSERT INTO t (k, at) VALUES (16, '2011-02-03 04:05:06.123456Z');
INSERT INTO t (k, at) VALUES (17, '2011-02-03 04:05:06.123456789+0000');
INSERT INTO t (k, at) VALUES (18, '2011-2-3 4:05');
INSERT INTO t (k, at) VALUES (19, '2011-02-03 04:05:06 +0100');
INSERT INTO t (k, at) VALUES (20, '2011-02-03t04:05:06z');
--! 2200 Invalid value for at: '2011-02-03t04:05:06z' is not a timestamp; write 1815-12-10 08:30:00
SELECT * FROM t;
--> 5 | 1296702306000
--> 10 | 1296705906000
--> 16 | 1296705906123
--> 13 | 1296705900000
--> 11 | 1296705900000
--> 1 | 1296705900000
--> 19 | 1296702306000
--> 8 | 1296684000000
--> 2 | 1296702300000
--> 4 | 1296705900000
--> 18 | 1296705900000
--> 15 | 1296705906780
--> 7 | 1296691200000
--> 6 | 1296702306789
--> 9 | 1296705906000
--> 14 | 1296705906700
--> 17 | 1296705906123
--> 12 | -1
--> 3 | 1296714900123
INSERT INTO t (k, at) VALUES (29, '2011-02-30');
--! 2200 Invalid value for at: '2011-02-30' is not a timestamp; write 1815-12-10 08:30:00
INSERT INTO t (k, at) VALUES (30, '2011-02-03 25:00:00');
--! 2200 Invalid value for at: '2011-02-03 25:00:00' is not a timestamp; write 1815-12-10 08:30:00
INSERT INTO t (k, at) VALUES (30, '2011-02-03 04:05:60');
--! 2200 Invalid value for at: '2011-02-03 04:05:60' is not a timestamp; write 1815-12-10 08:30:00
INSERT INTO t (k, at) VALUES (30, 'yesterday');
--! 2200 Invalid value for at: 'yesterday' is not a timestamp; write 1815-12-10 08:30:00
INSERT INTO t (k, at) VALUES (30, '');
INSERT INTO t (k, at) VALUES (30, 1.5);
--! 2200 Invalid FLOAT constant (1.5) for "at" of type timestamp: a decimal number is not a timestamp
INSERT INTO t (k, at) VALUES (30, 'Thu Feb 03 2011');
--! 2200 Invalid value for at: 'Thu Feb 03 2011' is not a timestamp; write 1815-12-10 08:30:00
INSERT INTO t (k, at) VALUES (30, '2011/02/03');
--! 2200 Invalid value for at: '2011/02/03' is not a timestamp; write 1815-12-10 08:30:00
SELECT k, at FROM t WHERE k IN (29, 30);
--> 30 | ''
