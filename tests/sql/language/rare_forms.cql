-- Rare forms of statements, which object mappers and generated code produce.
CREATE TABLE parts (shop int, shelf int, slot int, color int, PRIMARY KEY (shop, shelf, slot));
INSERT INTO parts (shop, shelf, slot, color) VALUES (1, 1, 1, 1);
INSERT INTO parts (shop, shelf, slot, color) VALUES (1, 2, 3, 4);
-- The last direction of a repeated column counts.
SELECT shelf FROM parts WHERE shop = 1 ORDER BY shelf ASC, slot DESC, shelf DESC;
--> 2
--> 1
-- IN with one value is an equality, which a plain index serves.
CREATE INDEX ON parts (color);
CREATE INDEX ON parts (slot);
SELECT shelf FROM parts WHERE color IN (4);
--> 2
SELECT shelf FROM parts WHERE slot IN (3);
--> 2
SELECT shelf FROM parts WHERE color IN (4, 5);
--! 2200 ALLOW FILTERING
-- A tuple of one in a tuple of one.
CREATE TABLE boxes (k int, c tuple<tuple<int>>, d decimal, PRIMARY KEY (k, c));
INSERT INTO boxes (k, c, d) VALUES (1, ((2)), (decimal)1 * 2);
SELECT d FROM boxes WHERE k = 1 AND c = ((2));
--> 2.0
SELECT d FROM boxes WHERE k = 1 AND (c) IN ((((2))));
--> 2.0
-- Only a statement with IF makes a batch show the static columns.
CREATE TABLE seats (hall int, seat int, film int STATIC, who int, PRIMARY KEY (hall, seat));
INSERT INTO seats (hall, film) VALUES (1, 7);
BEGIN BATCH UPDATE seats SET film = 8 WHERE hall = 1; UPDATE seats SET who = 2 WHERE hall = 1 AND seat = 1 IF who = 1; APPLY BATCH;
--> false
INSERT INTO seats (hall, seat, who) VALUES (1, 1, 5);
INSERT INTO seats JSON '{"hall": 1, "seat": 1}' DEFAULT UNSET IF NOT EXISTS;
--> false | 1 | 1 | 7 | 5
-- Errors that name their cause.
CREATE TYPE a (x int);
ALTER TYPE a ADD z frozen<a>;
--! 2200 it would create a circular reference
ALTER TABLE seats ADD l list<int>;
UPDATE seats SET who = 1 WHERE hall = 1 AND seat = 1 IF l >= [];
--! 2200 Invalid comparison with an empty collection
ALTER TABLE seats WITH compaction = {'class': 'LeveledCompactionStrategy', 'sstable_size_in_mb': -5};
--! 2300 not negative
ALTER TABLE seats WITH compression = {'class': 'LZ4Compressor', 'chunk_length_in_kb': null};
--! 2000 without null
