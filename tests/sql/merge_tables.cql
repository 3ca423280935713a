-- A write without a context replaces the cells that it sets.
CREATE TABLE t (k int PRIMARY KEY, v text, w text, s set<text>, m map<text, int>, l list<int>)
    WITH conflict = 'merge';
INSERT INTO t (k, v, w) VALUES (1, 'first', 'kept');
INSERT INTO t (k, v) VALUES (1, 'second');
SELECT v, w, conflicts(v), conflicts(s), sibling_count(), writedot(), writenode() FROM t WHERE k = 1;
--> second | kept | [] | [] | 1 | null | null
SELECT sibling_count(), k, v FROM t WHERE k = 9;
-->
SELECT conflict, sloppy_quorum FROM system_schema.tables
    WHERE keyspace_name = 'merge_tables' AND table_name = 't';
--> merge | false
SELECT conflict FROM system_views.tables WHERE keyspace_name = 'merge_tables' AND table_name = 't';
--> merge

-- Writes with the same context are concurrent. Each replaces only the cells that the context covers.
SELECT context() FROM t WHERE k = 1;
--@ before
UPDATE t USING CONTEXT $before SET v = 'a' WHERE k = 1;
UPDATE t USING CONTEXT $before SET v = 'b', w = 'changed' WHERE k = 1;
UPDATE t USING CONTEXT $before SET v = 'c' WHERE k = 1;
SELECT v, conflicts(v), w, conflicts(w), sibling_count() FROM t WHERE k = 1;
--> c | [b, a] | changed | [] | 1
SELECT JSON k, conflicts(v) AS hidden FROM t;
--> {"k": 1, "hidden": ["b", "a"]}
SELECT table_name, siblings, columns FROM system_views.conflicts WHERE keyspace_name = 'merge_tables';
--> t | 3 | {v}
-- A filter sees only the shown value.
SELECT k FROM t WHERE v = 'a' ALLOW FILTERING;
-->
-- A write of another column keeps the hidden values, and a write of their column replaces them.
UPDATE t SET w = 'again' WHERE k = 1 RETURNING v, conflicts(v), w;
--> c | [b, a] | again
UPDATE t SET v = 'd' WHERE k = 1 RETURNING v, conflicts(v);
--> d | []
SELECT key FROM system_views.conflicts WHERE keyspace_name = 'merge_tables';
-->

-- Equal concurrent values are not a conflict. A concurrent null hides an older value.
SELECT context() FROM t WHERE k = 1;
--@ equal
UPDATE t USING CONTEXT $equal SET v = 'same', w = 'hidden' WHERE k = 1;
UPDATE t USING CONTEXT $equal SET v = 'same', w = null WHERE k = 1;
SELECT v, conflicts(v), w, conflicts(w) FROM t WHERE k = 1;
--> same | [] | null | [hidden]

-- Sets and maps keep concurrent elements. Of two assigned lists, one is shown.
INSERT INTO t (k, s, m, l) VALUES (2, {'old'}, {'old': 0}, [0]) RETURNING context();
--@ collections
UPDATE t USING CONTEXT $collections SET s = {'a'}, m = {'x': 1, 'y': 1}, l = [1, 2] WHERE k = 2;
UPDATE t USING CONTEXT $collections SET s = {'b'}, m = {'x': 2}, l = [3] WHERE k = 2;
SELECT s, m, l FROM t WHERE k = 2;
--> {a, b} | {'x': 2, 'y': 1} | [3]
SELECT conflicts(s), conflicts(m), conflicts(l) FROM t WHERE k = 2;
--> [] | [{'x': 1}] | [[1, 2]]
-- A removal does not remove an element that its context does not cover.
UPDATE t USING CONTEXT $collections SET s = s - {'a'} WHERE k = 2 RETURNING s;
--> {a, b}
UPDATE t SET s = s - {'a'}, m['x'] = 3 WHERE k = 2 RETURNING s, m, conflicts(m);
--> {b} | {'x': 3, 'y': 1} | []

-- The fields of a user-defined type are cells.
CREATE TYPE address (street text, town text);
CREATE TABLE homes (k int PRIMARY KEY, home address) WITH conflict = 'merge';
INSERT INTO homes (k, home) VALUES (1, {street: 'Elm', town: 'Bonn'}) RETURNING context();
--@ home
UPDATE homes USING CONTEXT $home SET home.street = 'Oak' WHERE k = 1;
UPDATE homes USING CONTEXT $home SET home.town = 'Kiel' WHERE k = 1;
SELECT home, conflicts(home) FROM homes;
--> {street: 'Oak', town: 'Kiel'} | []

-- An UPDATE survives a concurrent DELETE with the columns that it set.
INSERT INTO t (k, v, w) VALUES (3, 'v', 'w') RETURNING context();
--@ inserted
UPDATE t SET w = 'updated' WHERE k = 3;
DELETE FROM t USING CONTEXT $inserted WHERE k = 3 RETURNING k, v, w;
--> 3 | null | updated
DELETE FROM t WHERE k = 3 RETURNING k, v, w, sibling_count();
--> 3 | null | null | 0
SELECT k FROM t WHERE k = 3;
-->

-- Each cell and each element has its own TTL and write time.
INSERT INTO t (k, v, w, s) VALUES (5, 'v', 'w', {'a'});
UPDATE t USING TTL 1005000 SET v = 'expires', s = s + {'b'} WHERE k = 5;
SELECT ttl(v) / 10000, ttl(w), ttl(s['a']), ttl(s['b']) / 10000 FROM t WHERE k = 5;
--> 100 | null | null | 100
SELECT writetime(s['a']) - writetime(w), maxwritetime(s) - writetime(v) FROM t WHERE k = 5;
--> 0 | 0

-- The statements of a batch apply in their order.
BEGIN BATCH
    INSERT INTO t (k, v, w) VALUES (4, 'z', 'deleted')
    DELETE FROM t WHERE k = 4
    UPDATE t SET v = 'b' WHERE k = 4
    UPDATE t SET v = 'a' WHERE k = 4
APPLY BATCH;
SELECT v, w, conflicts(v) FROM t WHERE k = 4;
--> a | null | []

-- A keyspace passes its mode to new tables, and a table keeps its mode.
ALTER KEYSPACE merge_tables WITH conflict = 'merge';
CREATE TABLE inherits (k int, c int, v int, PRIMARY KEY (k, c));
CREATE TABLE latest (k int PRIMARY KEY, v int) WITH conflict = 'lww';
CREATE TABLE versions (k int PRIMARY KEY, v int) WITH conflict = 'siblings';
SELECT table_name, conflict FROM system_schema.tables WHERE keyspace_name = 'merge_tables';
--> homes | merge
--> inherits | merge
--> latest | lww
--> t | merge
--> versions | siblings
ALTER TABLE latest WITH conflict = 'merge';
--! 2300 change-conflict-mode.md
ALTER TABLE t WITH conflict = 'lww';
--! 2300 change-conflict-mode.md

-- Refusals.
UPDATE t USING TIMESTAMP 5 SET v = 'x' WHERE k = 1;
--! 2200 USING TIMESTAMP is not allowed
DELETE FROM t USING TIMESTAMP 5 WHERE k = 1;
--! 2200 USING TIMESTAMP is not allowed
UPDATE t USING CONTEXT $before SET v = 'x' WHERE k = 2;
--! 2200 context not accepted
SELECT conflicts(v) FROM latest;
--! 2200 conflicts() takes one column of a merge table that is neither a key nor a counter
SELECT conflicts(v) FROM versions;
--! 2200 conflicts() takes one column of a merge table that is neither a key nor a counter
SELECT conflicts(k) FROM inherits;
--! 2200 conflicts() takes one column of a merge table that is neither a key nor a counter
SELECT conflicts(c) FROM inherits;
--! 2200 conflicts() takes one column of a merge table that is neither a key nor a counter
SELECT conflicts(nope) FROM t;
--! 2200 Undefined column name nope in table merge_tables.t
SELECT conflicts(v, w) FROM t;
--! 2200 conflicts() takes one column of a merge table that is neither a key nor a counter
SELECT conflicts('v') FROM t;
--! 2200 conflicts() takes one column of a merge table that is neither a key nor a counter
UPDATE t SET l[5] = 1 WHERE k = 2;
--! 2200 List index 5 out of bound, list has size 1
