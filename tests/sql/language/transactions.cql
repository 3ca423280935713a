-- Batches with conditions on several partitions, CHECK, and the option conditional_only.
CREATE TABLE accounts (name text PRIMARY KEY, balance int) WITH conditional_only = true;
CREATE TABLE transfers (id int PRIMARY KEY, amount int);
CREATE TABLE limits (name text, day int, check int, is_frozen boolean STATIC, PRIMARY KEY (name, day));
BEGIN BATCH INSERT INTO accounts (name, balance) VALUES ('ann', 50) IF NOT EXISTS; INSERT INTO accounts (name, balance) VALUES ('bob', 0); APPLY BATCH;
--> true | []
BEGIN BATCH UPDATE accounts SET balance -= 30 WHERE name = 'ann' IF balance >= 30; UPDATE accounts SET balance += 30 WHERE name = 'bob' IF EXISTS; INSERT INTO transfers (id, amount) VALUES (1, 30) IF NOT EXISTS; APPLY BATCH;
--> true | []
BEGIN UNLOGGED BATCH UPDATE accounts SET balance -= 30 WHERE name = 'ann' IF balance >= 30; UPDATE accounts SET balance += 30 WHERE name = 'bob' IF EXISTS; INSERT INTO transfers (id, amount) VALUES (1, 30) IF NOT EXISTS; APPLY BATCH;
--> false | [0, 2]
SELECT name, balance FROM accounts WHERE name IN ('ann', 'bob');
--> ann | 20
--> bob | 30
BEGIN BATCH UPDATE accounts SET balance -= 1 WHERE name = 'ann' IF EXISTS; UPDATE accounts SET balance += 1 WHERE name = 'ann' IF EXISTS; INSERT INTO transfers (id) VALUES (2); APPLY BATCH;
--! 2200 compute balance in the same row

-- CHECK tests a row without writing it. The word is not reserved.
INSERT INTO limits (name, day, check, is_frozen) VALUES ('ann', 1, 10, false) IF NOT EXISTS;
--> true
CHECK limits WHERE name = 'ann' AND day = 1 IF check > 10;
--> false | 10
CHECK limits WHERE name = 'ann' AND day = 2 IF NOT EXISTS;
--> true
CHECK limits WHERE name = 'ann' IF check = 10;
--! 2200 CHECK must name one row by its full primary key
CHECK limits WHERE name = 'ann' AND day = 1;
--! 2000 expected IF
BEGIN BATCH CHECK accounts WHERE name = 'ann' IF balance = 20; CHECK accounts WHERE name = 'bob' IF balance = 30; APPLY BATCH;
--> true | []
BEGIN BATCH DELETE FROM accounts WHERE name = 'ann'; CHECK limits WHERE name = 'ann' IF is_frozen = true; APPLY BATCH;
--> false | [1]
BEGIN BATCH DELETE FROM accounts WHERE name = 'ann'; CHECK limits WHERE name = 'ann' IF is_frozen = false; APPLY BATCH;
--> true | []
SELECT name, balance FROM accounts;
--> bob | 30

-- conditional_only keeps out plain writes, but not TRUNCATE.
INSERT INTO accounts (name, balance) VALUES ('eve', 1);
--! 2200 the table accepts only conditional writes
BEGIN BATCH DELETE FROM transfers WHERE id = 1; DELETE FROM accounts WHERE name = 'bob'; APPLY BATCH;
--! 2200 the table accepts only conditional writes
SELECT table_name, conditional_only FROM system_views.tables WHERE keyspace_name = 'transactions';
--> accounts | true
--> limits | false
--> transfers | false
TRUNCATE accounts;
ALTER TABLE accounts WITH conditional_only = false;
INSERT INTO accounts (name, balance) VALUES ('eve', 1);
SELECT name, balance FROM accounts;
--> eve | 1
CREATE TABLE hits (k int PRIMARY KEY, n counter) WITH conflict = 'merge' AND conditional_only = true;
--! 2200 a table with counters cannot have conditional_only
CREATE MATERIALIZED VIEW by_amount AS SELECT * FROM transfers WHERE amount IS NOT NULL AND id IS NOT NULL PRIMARY KEY (amount, id) WITH conditional_only = true;
--! 2000 conditional_only
