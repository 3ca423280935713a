-- Static columns in a last-write-wins table, which behave as in Cassandra.
CREATE TABLE sensors (id int, at int, value text, place text STATIC, tags set<int> STATIC, PRIMARY KEY (id, at)) WITH conflict = 'lww';
INSERT INTO sensors (id, at, value, place) VALUES (1, 1, 'a', 'roof');
INSERT INTO sensors (id, at, value) VALUES (1, 2, 'b');
INSERT INTO sensors (id, place) VALUES (2, 'cellar');
SELECT * FROM sensors WHERE id IN (1, 2);
--> 1 | 1 | roof | null | a
--> 1 | 2 | roof | null | b
--> 2 | null | cellar | null | null
UPDATE sensors SET place = 'door', tags = tags + {3} WHERE id = 1;
SELECT at, place, tags FROM sensors WHERE id = 1 ORDER BY at DESC;
--> 2 | door | {3}
--> 1 | door | {3}
SELECT at, place FROM sensors WHERE id = 1 AND at = 2;
--> 2 | door
SELECT at, place FROM sensors WHERE id = 1 AND at > 1;
--> 2 | door
SELECT DISTINCT id, place FROM sensors WHERE id IN (1, 2);
--> 1 | door
--> 2 | cellar
SELECT DISTINCT place FROM sensors WHERE id = 1;
--> door
SELECT count(*), count(at), count(place) FROM sensors WHERE id = 2;
--> 1 | 0 | 1
SELECT at, place FROM sensors WHERE id = 2 AND at = 1;
-->

-- Rows and static columns are deleted independently. Deleting the CQL partition removes both.
DELETE FROM sensors WHERE id = 1 AND at = 1;
DELETE FROM sensors WHERE id = 1 AND at <= 2147483647;
SELECT * FROM sensors WHERE id = 1;
--> 1 | null | door | {3} | null
DELETE place FROM sensors WHERE id = 1;
SELECT * FROM sensors WHERE id = 1;
--> 1 | null | null | {3} | null
DELETE FROM sensors WHERE id = 1;
SELECT * FROM sensors WHERE id = 1;
-->
BEGIN BATCH UPDATE sensors SET place = 'gate' WHERE id = 1; DELETE FROM sensors WHERE id = 1 AND at < 9; INSERT INTO sensors (id, at) VALUES (1, 5); APPLY BATCH;
SELECT at, place FROM sensors WHERE id = 1;
--> 5 | gate

-- Invalid statements.
INSERT INTO sensors (id, place, value) VALUES (1, 'x', 'y');
--! 2200 Some clustering keys are missing: at
UPDATE sensors SET place = 'x' WHERE id = 1 AND at = 7;
--! 2200 Invalid restrictions on clustering columns since the UPDATE statement modifies only static columns
DELETE place FROM sensors WHERE id = 1 AND at = 7;
--! 2200 Invalid restrictions on clustering columns since the DELETE statement modifies only static columns
SELECT place FROM sensors WHERE id = 1 AND at = 7;
--! 2200 Cannot restrict clustering columns when selecting only static columns
CREATE TABLE wrong (id int PRIMARY KEY, place text STATIC);
--! 2200 Static columns are only useful (and thus allowed) if the table has at least one clustering column
CREATE TABLE wrong (id int, at int STATIC, PRIMARY KEY (id, at));
--! 2200 Static column 'at' cannot be part of the PRIMARY KEY

-- Static columns are added and dropped like other columns.
ALTER TABLE sensors ADD floor int STATIC;
SELECT column_name, kind FROM system_schema.columns WHERE keyspace_name = 'static_columns' AND table_name = 'sensors';
--> at | clustering
--> floor | static
--> id | partition_key
--> place | static
--> tags | static
--> value | regular
UPDATE sensors SET floor = 3 WHERE id = 3;
SELECT id, floor FROM sensors WHERE id = 3;
--> 3 | 3
ALTER TABLE sensors DROP floor;
SELECT id FROM sensors WHERE id = 3;
-->
ALTER TABLE sensors DROP place;
ALTER TABLE sensors DROP tags;
SELECT count(*) FROM sensors;
--> 1

-- In a siblings table, the static columns form a separate row with separate siblings.
CREATE TABLE chats (room text, n int, said text, topic text STATIC, PRIMARY KEY (room, n)) WITH conflict = 'siblings';
INSERT INTO chats (room, n, said, topic) VALUES ('a', 1, 'hi', 'tea');
SELECT context(), n, said, topic, sibling_count() FROM chats WHERE room = 'a' AND n = 1;
--@ c
INSERT INTO chats (room, n, said, topic) VALUES ('a', 1, 'ho', 'milk') USING CONTEXT $c;
SELECT said, topic FROM chats WHERE room = 'a';
--> ho | milk
SELECT DISTINCT topic FROM chats WHERE room = 'a';
--> milk
UPDATE chats USING CONTEXT null SET topic = 'salt' WHERE room = 'a';
SELECT said, topic, sibling_count() FROM chats WHERE room = 'a';
--> ho | salt | 1
SELECT DISTINCT room, topic, sibling_count() FROM chats;
--> a | salt | 2
--> a | milk | 2
SELECT context(), said, topic FROM chats WHERE room = 'a' AND n = 1;
--@ c
UPDATE chats USING CONTEXT $c SET topic = 'unseen' WHERE room = 'a';
--! 2200 use the context of SELECT DISTINCT
SELECT DISTINCT context(), topic FROM chats WHERE room = 'a';
--@ c
UPDATE chats USING CONTEXT $c SET topic = 'both' WHERE room = 'a';
SELECT DISTINCT topic FROM chats WHERE room = 'a';
--> both
INSERT INTO chats (room, n, said) VALUES ('a', 2, 'ha') RETURNING n, said, topic;
--> 2 | ha | both
SELECT DISTINCT context(), topic FROM chats WHERE room = 'a';
--@ c
DELETE topic FROM chats USING CONTEXT $c WHERE room = 'a' RETURNING topic;
--> null
SELECT n, topic FROM chats WHERE room = 'a';
--> 1 | null
--> 2 | null
DELETE FROM chats WHERE room = 'a' AND n > 0;
UPDATE chats SET topic = 'alone' WHERE room = 'a';
SELECT * FROM chats;
--> a | null | alone | null
DELETE FROM chats WHERE room = 'a';
SELECT * FROM chats;
-->
