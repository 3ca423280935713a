-- Values of the types date and time.
CREATE TABLE d (k int PRIMARY KEY, d date, t time);
INSERT INTO d (k, d, t) VALUES (1, '2024-02-29', '23:59:59.999999999');
INSERT INTO d (k, d, t) VALUES (2, '1969-12-31', '00:00:00');
INSERT INTO d (k, d, t) VALUES (3, '-0044-03-15', '08:12:54.123');
INSERT INTO d (k, d, t) VALUES (4, 2147483648, 8127654);
INSERT INTO d (k, d, t) VALUES (5, 0, 0);
INSERT INTO d (k, d) VALUES (6, 4294967295);
INSERT INTO d (k, d) VALUES (7, '2147483648');
INSERT INTO d (k, t) VALUES (8, '12:30');
--! 2200 Invalid value for t: '12:30' is not a time; write 08:30:00
INSERT INTO d (k, t) VALUES (9, '7:05:09');
INSERT INTO d (k, t) VALUES (10, '86399999999999');
INSERT INTO d (k, d) VALUES (11, '9999-12-31');
INSERT INTO d (k, d) VALUES (12, '2024-2-1');
--! 2200 Invalid value for d: '2024-2-1' is not a date; write 1815-12-10
SELECT * FROM d;
--> 5 | -5877641-06-23 | 00:00:00.000000000
--> 10 | null | 23:59:59.999999999
--> 11 | 9999-12-31 | null
--> 1 | 2024-02-29 | 23:59:59.999999999
--> 2 | 1969-12-31 | 00:00:00.000000000
--> 4 | 1970-01-01 | 00:00:00.008127654
--> 7 | 1970-01-01 | null
--> 6 | 5881580-07-11 | null
--> 9 | null | 07:05:09.000000000
--> 3 | -0044-03-15 | 08:12:54.123000000
INSERT INTO d (k, d) VALUES (13, '2023-02-29');
--! 2200 Invalid value for d: '2023-02-29' is not a date; write 1815-12-10
INSERT INTO d (k, d) VALUES (13, '2024-13-01');
--! 2200 Invalid value for d: '2024-13-01' is not a date; write 1815-12-10
INSERT INTO d (k, d) VALUES (13, '01/02/2024');
--! 2200 Invalid value for d: '01/02/2024' is not a date; write 1815-12-10
INSERT INTO d (k, d) VALUES (13, '2024-01-01 00:00:00');
--! 2200 Invalid value for d: '2024-01-01 00:00:00' is not a date; write 1815-12-10
INSERT INTO d (k, d) VALUES (13, '-9999999-01-01');
--! 2200 Invalid value for d
INSERT INTO d (k, d) VALUES (13, -1);
--! 2200 Invalid value for d: -1 is out of the range of date
INSERT INTO d (k, d) VALUES (13, 4294967296);
--! 2200 Invalid value for d: 4294967296 is out of the range of date
INSERT INTO d (k, d) VALUES (13, '');
--! 2200 Invalid value for d: '' is not a date; write 1815-12-10
INSERT INTO d (k, t) VALUES (13, '24:00:00');
--! 2200 Invalid value for t: '24:00:00' is not a time; write 08:30:00
INSERT INTO d (k, t) VALUES (13, '12:60:00');
--! 2200 Invalid value for t: '12:60:00' is not a time; write 08:30:00
INSERT INTO d (k, t) VALUES (13, 86400000000000);
--! 2200 Invalid value for t: 86400000000000 is out of the range of time
INSERT INTO d (k, t) VALUES (13, -1);
--! 2200 Invalid value for t: -1 is out of the range of time
INSERT INTO d (k, t) VALUES (13, '12:00:00.1234567890');
--! 2200 Invalid value for t: '12:00:00.1234567890' is not a time; write 08:30:00
INSERT INTO d (k, t) VALUES (13, '12:00:00 PM');
--! 2200 Invalid value for t: '12:00:00 PM' is not a time; write 08:30:00
SELECT d, t FROM d WHERE k = 13;
-->
CREATE TABLE diary (who text, d date, t time, what text, PRIMARY KEY (who, d, t)) WITH CLUSTERING ORDER BY (d DESC, t ASC);
INSERT INTO diary (who, d, t, what) VALUES ('ann', '2024-01-02', '09:00:00', 'bread');
INSERT INTO diary (who, d, t, what) VALUES ('ann', '2024-01-02', '08:00:00', 'coffee');
INSERT INTO diary (who, d, t, what) VALUES ('ann', '2024-01-03', '10:00:00', 'train');
INSERT INTO diary (who, d, t, what) VALUES ('ann', '1950-01-01', '10:00:00', 'long ago');
SELECT d, t, what FROM diary WHERE who = 'ann';
--> 2024-01-03 | 10:00:00.000000000 | train
--> 2024-01-02 | 08:00:00.000000000 | coffee
--> 2024-01-02 | 09:00:00.000000000 | bread
--> 1950-01-01 | 10:00:00.000000000 | long ago
SELECT what FROM diary WHERE who = 'ann' AND d >= '2024-01-02' AND d < '2024-01-03';
--> coffee
--> bread
