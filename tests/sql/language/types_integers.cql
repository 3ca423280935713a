-- Values of the types tinyint, smallint, int, bigint and varint.
CREATE TABLE n (k int PRIMARY KEY, t tinyint, s smallint, i int, b bigint, v varint);
INSERT INTO n (k, t, s, i, b, v) VALUES (1, 127, 32767, 2147483647, 9223372036854775807, 170141183460469231731687303715884105728);
INSERT INTO n (k, t, s, i, b, v) VALUES (2, -128, -32768, -2147483648, -9223372036854775808, -170141183460469231731687303715884105729);
INSERT INTO n (k, t, s, i, b, v) VALUES (3, 0, -0, 007, -012, 000);
INSERT INTO n (k, t, s, i, b, v) VALUES (4, null, null, null, null, null);
SELECT * FROM n;
--> 1 | 9223372036854775807 | 2147483647 | 32767 | 127 | 170141183460469231731687303715884105728
--> 2 | -9223372036854775808 | -2147483648 | -32768 | -128 | -170141183460469231731687303715884105729
--> 4 | null | null | null | null | null
--> 3 | -12 | 7 | 0 | 0 | 0
SELECT k, t, v FROM n WHERE k = 2;
--> 2 | -128 | -170141183460469231731687303715884105729
-- Values that are out of range for their columns.
INSERT INTO n (k, t) VALUES (5, 128);
--! 2200 Invalid value for t: 128 is out of the range of tinyint
INSERT INTO n (k, s) VALUES (5, -32769);
--! 2200 Invalid value for s: -32769 is out of the range of smallint
INSERT INTO n (k, i) VALUES (5, 2147483648);
--! 2200 Invalid value for i: 2147483648 is out of the range of int
INSERT INTO n (k, b) VALUES (5, 9223372036854775808);
--! 2200 Invalid value for b: 9223372036854775808 is out of the range of bigint
-- Other kinds of literals
INSERT INTO n (k, i) VALUES (5, '5');
--! 2200 Invalid STRING constant (5) for "i" of type int: a text is not an int
INSERT INTO n (k, i) VALUES (5, 5.0);
--! 2200 Invalid FLOAT constant (5.0) for "i" of type int: a decimal number is not an int
INSERT INTO n (k, i) VALUES (5, 1e3);
--! 2200 Invalid FLOAT constant (1e3) for "i" of type int: a decimal number is not an int
INSERT INTO n (k, i) VALUES (5, 0x05);
--! 2200 Invalid HEX constant (0x05) for "i" of type int: a blob is not an int
INSERT INTO n (k, i) VALUES (5, true);
--! 2200 Invalid BOOLEAN constant (true) for "i" of type int: a boolean is not an int
INSERT INTO n (k, v) VALUES (5, 5.5);
--! 2200 Invalid FLOAT constant (5.5) for "v" of type varint: a decimal number is not a varint
INSERT INTO n (k, i) VALUES (5, +5);
--! 2000 line 1:33: expected a value, found `+`
INSERT INTO n (k, i) VALUES (5, - 5);
INSERT INTO n (k, i) VALUES (5, 1_000);
--! 2000 line 1:33: expected a number or a duration, found `1_`
INSERT INTO n (k, i) VALUES (null, 1);
--! 2200 Invalid null value for k
SELECT k, i FROM n WHERE k = 5;
--> 5 | -5
