-- An UPDATE without a context creates a row, but does not change one.
CREATE TABLE users (name text PRIMARY KEY, admin boolean, tags set<text>, log list<int>, old int);
UPDATE users SET admin = true, tags = {'a'}, log = [1], old = 1 WHERE name = 'al';
UPDATE users SET admin = false WHERE name = 'al';
--! 2200 the row exists, and without its context a siblings table would keep the old values beside the new ones: read context(), then write USING CONTEXT; or use a table WITH conflict = 'merge'
UPDATE users SET admin = null WHERE name = 'al';
--! 2200 the row exists
UPDATE users SET tags = tags + {'b'} WHERE name = 'al';
--! 2200 the row exists
UPDATE users SET log = log + [1] WHERE name = 'al';
--! 2200 the row exists
UPDATE users USING TTL 100 SET admin = true WHERE name = 'al';
--! 2200 the row exists
DELETE admin FROM users WHERE name = 'al';
--! 2200 the row exists
DELETE log[0] FROM users WHERE name = 'al';
--! 2200 the row exists

-- A statement that changes nothing succeeds, even if the row has the value of a dropped column.
ALTER TABLE users DROP old;
UPDATE users SET admin = true WHERE name = 'al' RETURNING sibling_count(), admin;
--> 1 | true
UPDATE users SET tags = tags + {'a'} WHERE name = 'al';
UPDATE users SET tags = tags - {'b'}, log[0] = 1 WHERE name = 'al';
SELECT admin, tags, log, ttl(admin) FROM users WHERE name = 'al';
--> true | {a} | [1] | null

-- The ways out are a context and a condition. The empty context adds a sibling, like an INSERT.
SELECT context() FROM users WHERE name = 'al';
--@ read
UPDATE users USING CONTEXT $read SET admin = false WHERE name = 'al';
UPDATE users SET log = [2] WHERE name = 'al' IF EXISTS;
UPDATE users USING CONTEXT null SET admin = true WHERE name IN ('al', 'bo');
SELECT name, admin, log FROM users WHERE name IN ('al', 'bo');
--> al | true | [2]
--> al | false | [2]
--> bo | true | null
UPDATE users SET admin = true WHERE name = 'al';
--! 2200 the row exists
UPDATE users USING CONTEXT $read SET admin = true WHERE name IN ('al', 'bo');
--! 2200 USING CONTEXT

-- A deleted row does not exist.
DELETE FROM users WHERE name = 'al';
DELETE admin FROM users WHERE name = 'al';
UPDATE users SET admin = false WHERE name = 'al';
SELECT admin, log FROM users WHERE name = 'al';
--> false | null

-- A refusal changes nothing in its CQL partition, or in a logged batch.
CREATE TABLE lines (p int, c int, s int STATIC, v int, PRIMARY KEY (p, c));
INSERT INTO lines (p, c, v) VALUES (1, 2, 0);
UPDATE lines SET s = 1, v = 1 WHERE p = 1 AND c IN (1, 2, 3);
--! 2200 the row exists
BEGIN BATCH INSERT INTO lines (p, c) VALUES (1, 4); DELETE v FROM lines WHERE p = 1 AND c = 2; APPLY BATCH;
--! 2200 the row exists
BEGIN BATCH INSERT INTO lines (p, c) VALUES (2, 4); UPDATE lines SET v = 1 WHERE p = 1 AND c = 2; APPLY BATCH;
--! 2200 the row exists
SELECT * FROM lines;
--> 1 | 2 | null | 0
UPDATE lines SET v = 1 WHERE p IN (1, 2) AND c = 2;
--! 2200 this CQL partition is unchanged, but other partitions may be written (1 of 2 partitions are written)
UPDATE lines SET v = 2 WHERE p IN (1, 2) AND c = 2;
--! 2200 (no partition is written)

-- A batch may change the rows that it has written or deleted itself.
BEGIN BATCH INSERT INTO lines (p, c, v) VALUES (3, 1, 1); UPDATE lines SET v = 2 WHERE p = 3 AND c = 1; APPLY BATCH;
BEGIN BATCH DELETE FROM lines WHERE p = 3 AND c = 1; UPDATE lines SET v = 3 WHERE p = 3 AND c = 1; APPLY BATCH;
BEGIN BATCH DELETE FROM lines WHERE p IN (2, 3); UPDATE lines SET v = 4 WHERE p = 3 AND c = 1; APPLY BATCH;
SELECT v FROM lines WHERE p = 3;
--> 4

-- Static columns follow the same rule, and need a context that was read with them.
UPDATE lines SET s = 1 WHERE p = 1;
UPDATE lines SET s = 1 WHERE p = 1;
UPDATE lines SET s = 2 WHERE p = 1;
--! 2200 static ones too
DELETE s FROM lines WHERE p = 1;
--! 2200 the row exists
SELECT context(), v FROM lines WHERE p = 1 AND c = 2;
--@ without_static
UPDATE lines USING CONTEXT $without_static SET s = 2, v = 2 WHERE p = 1 AND c = 2;
--! 2200 the row exists
SELECT context(), s, v FROM lines WHERE p = 1 AND c = 2;
--@ with_static
UPDATE lines USING CONTEXT $with_static SET s = 2, v = 2 WHERE p = 1 AND c = 2;
SELECT s, v FROM lines WHERE p = 1;
--> 2 | 2
INSERT INTO lines (p, s) VALUES (1, 3);
SELECT DISTINCT s FROM lines WHERE p = 1;
--> 3
--> 2

-- An INSERT is never refused, although a compact table executes it like an UPDATE.
CREATE TABLE dense (k int, c int, v int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE;
INSERT INTO dense (k, c, v) VALUES (1, 1, 1);
INSERT INTO dense (k, c, v) VALUES (1, 1, 2);
SELECT v FROM dense;
--> 2
--> 1
