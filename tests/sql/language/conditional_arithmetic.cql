-- Arithmetic on the current value of a column, which needs IF.
CREATE TABLE t (id int PRIMARY KEY, version bigint, stock int, log text, price decimal);
INSERT INTO t (id, version, stock, log) VALUES (1, 1, 10, 'a') IF NOT EXISTS;
--> true
UPDATE t SET version = version + 1 WHERE id = 1 IF version = 1;
--> true
UPDATE t SET version = version + 1 WHERE id = 1 IF version = 1;
--> false | 2
UPDATE t SET version += 5, log = log + 'b', price = price + 1 WHERE id = 1 IF EXISTS;
--> true
BEGIN BATCH UPDATE t SET stock = stock - 3 WHERE id = 1 IF stock >= 3; UPDATE t SET version -= 1 WHERE id = 1 IF version = 7; APPLY BATCH;
--> true
UPDATE t SET stock = stock + 2147483647 WHERE id = 1 IF EXISTS;
--! 2200 out of the range of int
UPDATE t SET stock = stock + 1 WHERE id = 1;
--! 2200 without a condition, such as IF EXISTS
SELECT version, stock, log, price FROM t;
--> 6 | 7 | ab | null
