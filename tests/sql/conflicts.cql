-- Creates, reads and resolves a conflict.
CREATE TABLE t (k int PRIMARY KEY, v text);
INSERT INTO t (k, v) VALUES (1, 'first');
INSERT INTO t (k, v) VALUES (1, 'second');
SELECT v FROM t WHERE k = 1;
--> second
--> first
SELECT sibling_count(), v FROM t WHERE k = 1;
--> 2 | second
--> 2 | first
SELECT context() FROM t WHERE k = 1;
--@ both
INSERT INTO t (k, v) VALUES (1, 'resolved') USING CONTEXT $both;
SELECT v FROM t WHERE k = 1;
--> resolved
INSERT INTO t (k, v) VALUES (1, 'late') USING CONTEXT $both RETURNING *;
--> 1 | late
--> 1 | resolved

-- A deleted row is invisible to readers, but it still has a causal context.
SELECT context() FROM t WHERE k = 1;
--@ all
DELETE FROM t USING CONTEXT $all WHERE k = 1;
SELECT v FROM t WHERE k = 1;
-->
SELECT sibling_count(), k, v FROM t WHERE k = 1;
-->
SELECT context() FROM t WHERE k = 1;
--@ none
INSERT INTO t (k, v) VALUES (1, 'again') USING CONTEXT $none;
SELECT v FROM t WHERE k = 1;
--> again

-- A context is valid only for the row that it was read from.
INSERT INTO t (k, v) VALUES (2, 'x') USING CONTEXT $none;
--! 2200 context
SELECT v FROM t WHERE k = 2;
-->

-- Set additions and removals apply to the version that was read.
CREATE TABLE sets (k int PRIMARY KEY, tags set<text>);
INSERT INTO sets (k, tags) VALUES (1, {'a', 'b'});
SELECT context() FROM sets WHERE k = 1;
--@ sets
UPDATE sets USING CONTEXT $sets SET tags = tags + {'c'} WHERE k = 1;
SELECT context(), tags FROM sets WHERE k = 1;
--@ sets
UPDATE sets USING CONTEXT $sets SET tags = tags - {'a'} WHERE k = 1;
SELECT tags FROM sets WHERE k = 1;
--> {b, c}

UPDATE t USING TIMESTAMP 5 SET v = 'x' WHERE k = 1;
--! 2200 TIMESTAMP

-- RETURNING and context() return one row, also if no version is live.
DELETE FROM t WHERE k = 1 RETURNING *;
--> 1 | null
DELETE FROM t WHERE k = 1 RETURNING context();
--@ gone
INSERT INTO t (k, v) VALUES (1, 'b') USING CONTEXT $gone;
UPDATE t USING CONTEXT null SET v = 'c' WHERE k = 1 RETURNING *;
--> 1 | c
--> 1 | b

-- An UPDATE with a context replaces its base, and keeps the other columns.
CREATE TABLE wide (k int PRIMARY KEY, a text, b text);
INSERT INTO wide (k, a, b) VALUES (1, 'a1', 'b1') RETURNING context();
--@ old
UPDATE wide USING CONTEXT $old SET b = 'b2' WHERE k = 1;
-- If that base has been replaced, the newest version is the base, and stays as a sibling.
UPDATE wide USING CONTEXT $old SET a = 'a3' WHERE k = 1 RETURNING *;
--> 1 | a3 | b2
--> 1 | a1 | b2
-- Columns on which the bases differ must be set. The others are kept.
SELECT context() FROM wide WHERE k = 1;
--@ two
UPDATE wide USING CONTEXT $two SET b = 'b4' WHERE k = 1;
--! 2200 differ in a:
DELETE a FROM wide USING CONTEXT $two WHERE k = 1 RETURNING *;
--> 1 | null | b2
-- An UPDATE with the empty context is a sibling of its base.
UPDATE wide SET a = 'a1' WHERE k = 2;
UPDATE wide USING CONTEXT null SET b = 'b2' WHERE k = 2 RETURNING *;
--> 2 | a1 | b2
--> 2 | a1 | null
