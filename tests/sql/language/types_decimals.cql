-- Values of the types float, double and decimal.
CREATE TABLE n (k int PRIMARY KEY, f float, d double, c decimal);
INSERT INTO n (k, f, d, c) VALUES (1, 1.5, 1.5, 1.50);
INSERT INTO n (k, f, d, c) VALUES (2, 3, 3, 3);
INSERT INTO n (k, f, d, c) VALUES (3, -1e10, 1.7976931348623157E308, 1e-30);
INSERT INTO n (k, f, d, c) VALUES (4, NaN, NaN, 0.000);
INSERT INTO n (k, f, d) VALUES (5, Infinity, -Infinity);
INSERT INTO n (k, f, d) VALUES (6, -NaN, infinity);
INSERT INTO n (k, f, d, c) VALUES (7, 0.1, 0.1, 12345678901234567890.123456789012345678901234567890);
INSERT INTO n (k, f, d, c) VALUES (8, -0.0, -0.0, -0.0);
INSERT INTO n (k, f, d, c) VALUES (9, 16777217, 9007199254740993, 1E3);
INSERT INTO n (k, f, d) VALUES (10, 1e39, 1e309);
--! 2200 Invalid value for f: 1e39 is out of the range of float
INSERT INTO n (k, f, d) VALUES (11, 1e-46, 4.9e-324);
SELECT k, f, d, c FROM n;
--> 5 | Infinity | -Infinity | null
--> 11 | 0.0 | 5e-324 | null
--> 1 | 1.5 | 1.5 | 1.50
--> 8 | -0.0 | -0.0 | 0.0
--> 2 | 3.0 | 3.0 | 3
--> 4 | NaN | NaN | 0.000
--> 7 | 0.1 | 0.1 | 12345678901234567890.123456789012345678901234567890
--> 6 | NaN | Infinity | null
--> 9 | 16777216.0 | 9007199254740992.0 | 1E+3
--> 3 | -10000000000.0 | 1.7976931348623157e308 | 1E-30
INSERT INTO n (k, c) VALUES (20, NaN);
--! 2200 Invalid value for c: 'NaN' is not a decimal
INSERT INTO n (k, d) VALUES (20, '1.5');
--! 2200 Invalid STRING constant (1.5) for "d" of type double: a text is not a double
INSERT INTO n (k, d) VALUES (20, .5);
INSERT INTO n (k, d) VALUES (20, 5.);
INSERT INTO n (k, d) VALUES (21, 1.e2);
INSERT INTO n (k, d) VALUES (22, 1.5f);
--! 2000 line 1:34: expected a number or a duration, found `1.5f`
INSERT INTO n (k, d) VALUES (20, 0x3ff0000000000000);
--! 2200 Invalid HEX constant (0x3ff0000000000000) for "d" of type double: a blob is not a double
SELECT k, d FROM n WHERE k IN (20, 21, 22);
--siblings> 20 | 5.0
--siblings> 20 | 0.5
--siblings> 21 | 100.0
--lww> 20 | 5.0
--lww> 21 | 100.0
CREATE TABLE by_double (k int, d double, PRIMARY KEY (k, d));
INSERT INTO by_double (k, d) VALUES (1, NaN);
INSERT INTO by_double (k, d) VALUES (1, -Infinity);
INSERT INTO by_double (k, d) VALUES (1, 0.0);
INSERT INTO by_double (k, d) VALUES (1, -0.0);
INSERT INTO by_double (k, d) VALUES (1, Infinity);
SELECT d FROM by_double WHERE k = 1;
--> -Infinity
--> -0.0
--> 0.0
--> Infinity
--> NaN
SELECT d FROM by_double WHERE k = 1 AND d > 0;
--> Infinity
--> NaN
SELECT d FROM by_double WHERE k = 1 AND d = 0.0;
--> 0.0
