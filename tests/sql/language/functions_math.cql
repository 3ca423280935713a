-- Math functions: abs, exp, log, log10 and round.
CREATE TABLE n (k int PRIMARY KEY, i int, t tinyint, b bigint, f float, d double, de decimal, v varint, x text);
INSERT INTO n (k, i, t, b, f, d, de, v) VALUES (1, -5, -128, -9223372036854775808, -2.5, 2.5, -2.50, -123456789012345678901234567890);
INSERT INTO n (k, i, t, b, f, d, de, v) VALUES (2, 0, 0, 0, 0, 0, 0, 0);
INSERT INTO n (k, i, t, b, f, d, de, v) VALUES (3, 10, 10, 10, 10, 10, 10, 10);
INSERT INTO n (k) VALUES (4);
SELECT abs(t) FROM n;
--! 2200 abs() is out of the range of tinyint
SELECT abs(b) FROM n;
--! 2200 abs() is out of the range of bigint
SELECT abs(i), abs(t + 1), abs(b + 1), abs(f), abs(d), abs(de), abs(v) FROM n;
--> 5 | 127 | 9223372036854775807 | 2.5 | 2.5 | 2.50 | 123456789012345678901234567890
--> 0 | 1 | 1 | 0.0 | 0.0 | 0 | 0
--> null | null | null | null | null | null | null
--> 10 | 11 | 11 | 10.0 | 10.0 | 10 | 10
SELECT round(i), round(f), round(d), round(de) FROM n;
--> -5 | -2.0 | 3.0 | -3
--> 0 | 0.0 | 0.0 | 0
--> null | null | null | null
--> 10 | 10.0 | 10.0 | 10
SELECT exp(d), exp(i), exp(f) FROM n WHERE k IN (2, 3);
--> 1.0 | 1 | 1.0
--> 22026.465794806718 | 22026 | 22026.465
SELECT log(d), log10(d), log10(i), log(f) FROM n WHERE k = 3;
--> 2.302585092994046 | 1.0 | 1 | 2.3025851
SELECT log(d), log10(f) FROM n WHERE k = 2;
--> -Infinity | -Infinity
SELECT log(i) FROM n WHERE k = 2;
--! 2200 log() is out of the range of int
SELECT exp(de), log(de), log10(de), log10(v) FROM n WHERE k = 3;
--> 22026.465794806716516957900645284 | 2.3025850929940456840179914546844 | 1 | 1
SELECT abs(round(d)), round(abs(f)) AS r FROM n WHERE k = 1;
--> 3.0 | 3.0
SELECT abs(x) FROM n;
--! 2200 abs() takes one number
SELECT abs(-5), round(2.5), round(-2.5) FROM n WHERE k = 1;
--> 5 | 3.0 | -2.0
SELECT abs((int) -5), abs((double) -1.5) FROM n WHERE k = 1;
--> 5 | 1.5
SELECT abs('a') FROM n;
--! 2200 abs() takes one number
SELECT round(d, 1) FROM n;
--! 2200 round() takes one number
SELECT sqrt(d) FROM n;
--! 2200 Unknown function 'sqrt'
