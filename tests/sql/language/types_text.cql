-- Values of the types text, varchar and ascii.
CREATE TABLE words (k int PRIMARY KEY, t text, v varchar, a ascii);
INSERT INTO words (k, t, v, a) VALUES (1, 'plain', 'plain', 'plain');
INSERT INTO words (k, t, v, a) VALUES (2, '', '', '');
INSERT INTO words (k, t) VALUES (3, 'it''s quoted ''twice''');
INSERT INTO words (k, t) VALUES (4, $$it's not "quoted" at all$$);
INSERT INTO words (k, t) VALUES (5, 'two
lines, a	tab and a \n that is none');
INSERT INTO words (k, t, v) VALUES (6, 'Grüße, 世界, 🐦', '-- no comment; /* nor this */');
INSERT INTO words (k, t) VALUES (7, $$$$);
INSERT INTO words (k, t) VALUES (8, $$one $ alone$$);
INSERT INTO words (k, t) VALUES (9, '$$');
SELECT * FROM words;
--> 5 | null | two\nlines, a	tab and a \n that is none | null
--> 1 | plain | plain | plain
--> 8 | null | one $ alone | null
--> 2 |  |  |
--> 4 | null | it's not "quoted" at all | null
--> 7 | null |  | null
--> 6 | null | Grüße, 世界, 🐦 | -- no comment; /* nor this */
--> 9 | null | $$ | null
--> 3 | null | it's quoted 'twice' | null
INSERT INTO words (k, a) VALUES (10, 'Grüße');
--! 2200 Invalid value for a: 'Grüße' is not an ascii
INSERT INTO words (k, t) VALUES (10, 5);
--! 2200 Invalid INTEGER constant (5) for "t" of type text: an integer is not a text
INSERT INTO words (k, t) VALUES (10, 0x616263);
--! 2200 Invalid HEX constant (0x616263) for "t" of type text: a blob is not a text
INSERT INTO words (k, t) VALUES (10, true);
--! 2200 Invalid BOOLEAN constant (true) for "t" of type text: a boolean is not a text
INSERT INTO words (k, t) VALUES (10, "double");
--! 2000 line 1:38: expected a value, found `"double"`
INSERT INTO words (k, t) VALUES (10, bare);
--! 2000 line 1:38: expected a value, found `bare`
INSERT INTO words (k, t) VALUES (10, 550e8400-e29b-41d4-a716-446655440000);
--! 2200 Invalid UUID constant (550e8400-e29b-41d4-a716-446655440000) for "t" of type text: a uuid is not a t
SELECT t FROM words WHERE k = 10;
-->
CREATE TABLE sorted (k text, c text, PRIMARY KEY (k, c));
INSERT INTO sorted (k, c) VALUES ('x', 'b');
INSERT INTO sorted (k, c) VALUES ('x', 'B');
INSERT INTO sorted (k, c) VALUES ('x', '');
INSERT INTO sorted (k, c) VALUES ('x', 'é');
INSERT INTO sorted (k, c) VALUES ('x', '10');
INSERT INTO sorted (k, c) VALUES ('x', '9');
SELECT c FROM sorted WHERE k = 'x';
--> ''
--> 10
--> 9
--> B
--> b
--> é
SELECT c FROM sorted WHERE k = 'x' AND c > 'B';
--> b
--> é
INSERT INTO sorted (k, c) VALUES ('', 'no key');
--! 2200 Key may not be empty
SELECT * FROM sorted WHERE k = '';
--! 2200 Key may not be empty
