-- Arithmetic on numbers, dates and times, wherever a value is allowed.
CREATE TABLE n (k int PRIMARY KEY, i int, j int, b bigint, t tinyint, f float, d double, de decimal, v varint, at timestamp, day date, x text);
INSERT INTO n (k, i, j, b, t, f, d, de, v, at, day, x) VALUES (1, 7, 2, 10, 3, 1.5, 2.5, 1.10, 100, '2020-01-31 00:00Z', '2020-01-31', 'a');
INSERT INTO n (k, i, j) VALUES (2, 2147483647, 0);
SELECT i + j, i - j, i * j, i / j, i % j, -j FROM n WHERE k = 1;
--> 9 | 5 | 14 | 3 | 1 | -2
SELECT i + b, i + t, i + f, i / d, b * de, v + i, t + t FROM n WHERE k = 1;
--> 17 | 10 | 8.5 | 2.8 | 11.000 | 107 | 6
SELECT i + j * 2, (i + j) * 2, i + 1, i * 1.5 FROM n WHERE k = 1;
--> 11 | 18 | 8 | 10.5
SELECT -j + 3, i - -j, i * -1 FROM n WHERE k = 1;
--> 1 | 9 | -7
SELECT -i FROM n;
--> -7
--> -2147483647
SELECT i + b FROM n;
--> 17
--> null
SELECT i + 1 FROM n WHERE k = 2;
--! 1400 the operation 'int + int' failed: the result is out of the range of int
SELECT i / j FROM n WHERE k = 2;
--! 1400 the operation 'int / int' failed: division by zero
SELECT d / 0 FROM n WHERE k = 1;
--> Infinity
SELECT de / 3 FROM n WHERE k = 1;
--> 0.36666666666666666666666666666667
SELECT at + 1mo, at - 1d, day + 1mo, day - 2d FROM n WHERE k = 1;
--> 1582934400000 | 1580342400000 | 2020-02-29 | 2020-01-29
SELECT at + 90m, at + 1y2mo FROM n WHERE k = 1;
--> 1580434200000 | 1617148800000
SELECT day + 36h FROM n WHERE k = 1;
--! 1400 the operation 'date + duration' failed: a date takes whole days, not 36h
SELECT x + 'b' FROM n WHERE k = 1;
--> ab
SELECT i + x FROM n;
--! 2200 the '+' operation is not supported between i (int) and x (text)
SELECT i + null FROM n;
--! 2200 Cannot infer the type of null: write (type) before it
SELECT 1 + 2 FROM n;
--> 3
--> 3
SELECT i + j AS total FROM n WHERE k = 1;
--> 9
INSERT INTO n (k, i, d, at) VALUES (1 + 2, 5 * (2 + 1), 1.0 / 4, '2020-01-01 00:00Z' + 1d);
INSERT INTO n (k, i, d) VALUES (4 - 1, 7 % 4, -(2 + 1));
SELECT k, i, d, at FROM n WHERE k = 2 + 1;
--siblings> 3 | 3 | -3.0 | null
--siblings> 3 | 15 | 0.25 | 1577923200000
--lww> 3 | 3 | -3.0 | 1577923200000
UPDATE n SET i = 3 * 4 WHERE k = 9 / 3;
SELECT i FROM n WHERE k IN (1 + 1, 3);
--siblings> 2147483647
--siblings> 12
--siblings> 3
--siblings> 15
--lww> 2147483647
--lww> 12
SELECT i + FROM n;
--! 2000 line 1:12: expected a column, a function or a value, found `FROM`
SELECT i ** 2 FROM n;
--! 2000 line 1:11: expected a column, a function or a value, found `*`
SELECT k FROM n WHERE i = j + 5 ALLOW FILTERING;
--! 2000 line 1:27: expected a value, found `j`
SELECT sum(i * j) FROM n WHERE k = 1;
--> 14
