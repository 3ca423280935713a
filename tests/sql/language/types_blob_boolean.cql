-- Values of the types blob and boolean.
CREATE TABLE b (k int PRIMARY KEY, b blob, f boolean);
INSERT INTO b (k, b, f) VALUES (1, 0x00ff, true);
INSERT INTO b (k, b, f) VALUES (2, 0X, false);
INSERT INTO b (k, b, f) VALUES (3, 0xDEADbeef, TRUE);
INSERT INTO b (k, b, f) VALUES (4, 0xCAFE, False);
SELECT * FROM b;
--> 1 | 0x00ff | true
--> 2 | 0x | false
--> 4 | 0xcafe | false
--> 3 | 0xdeadbeef | true
INSERT INTO b (k, b) VALUES (5, 0xabc);
--! 2000 line 1:33: expected an even number of hexadecimal digits after 0x, found `0xabc`
INSERT INTO b (k, b) VALUES (5, 0xzz);
--! 2000 line 1:33: expected an even number of hexadecimal digits after 0x, found `0xzz`
INSERT INTO b (k, b) VALUES (5, 'abc');
--! 2200 Invalid STRING constant (abc) for "b" of type blob: a text is not a blob
INSERT INTO b (k, b) VALUES (5, 12);
--! 2200 Invalid INTEGER constant (12) for "b" of type blob: an integer is not a blob
INSERT INTO b (k, f) VALUES (5, 1);
--! 2200 Invalid INTEGER constant (1) for "f" of type boolean: an integer is not a boolean
INSERT INTO b (k, f) VALUES (5, 'true');
--! 2200 Invalid STRING constant (true) for "f" of type boolean: a text is not a boolean
INSERT INTO b (k, f) VALUES (5, yes);
--! 2000 line 1:33: expected a value, found `yes`
CREATE TABLE flags (k boolean, c boolean, b blob, PRIMARY KEY (k, c, b));
INSERT INTO flags (k, c, b) VALUES (true, true, 0x01);
INSERT INTO flags (k, c, b) VALUES (true, false, 0xff);
INSERT INTO flags (k, c, b) VALUES (true, true, 0x);
INSERT INTO flags (k, c, b) VALUES (true, true, 0x0100);
SELECT c, b FROM flags WHERE k = true;
--> false | 0xff
--> true | 0x
--> true | 0x01
--> true | 0x0100
SELECT b FROM flags WHERE k = true AND c = true AND b > 0x;
--> 0x01
--> 0x0100
