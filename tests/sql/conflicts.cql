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
