-- A write that is sent twice, as docs/reference/errors.md describes it.

CREATE TABLE carts (who text PRIMARY KEY, items set<text>);
INSERT INTO carts (who, items) VALUES ('alice', {'tea'}) RETURNING context();
--@ c
UPDATE carts USING CONTEXT $c SET items = items + {'milk'} WHERE who = 'alice';
UPDATE carts USING CONTEXT $c SET items = items + {'milk'} WHERE who = 'alice';
SELECT items FROM carts WHERE who = 'alice';
--> {milk, tea}
--> {milk, tea}
CREATE TABLE prices (item text PRIMARY KEY, cents int) WITH conflict = 'lww';
UPDATE prices USING TIMESTAMP 10 SET cents = 100 WHERE item = 'tea';
UPDATE prices USING TIMESTAMP 20 SET cents = 120 WHERE item = 'tea';
UPDATE prices USING TIMESTAMP 10 SET cents = 100 WHERE item = 'tea';
SELECT cents FROM prices WHERE item = 'tea';
--> 120
CREATE TABLE logs (k int PRIMARY KEY, lines list<text>) WITH conflict = 'lww';
UPDATE logs USING TIMESTAMP 10 SET lines = lines + ['x'] WHERE k = 1;
UPDATE logs USING TIMESTAMP 10 SET lines = lines + ['x'] WHERE k = 1;
SELECT lines FROM logs WHERE k = 1;
--> [x, x]
