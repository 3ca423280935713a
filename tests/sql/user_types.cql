-- User-defined types group related fields.
CREATE TYPE phone (country int, number text);
CREATE TYPE address (street text, "Zip" text, phones frozen<map<text, phone>>);
CREATE TABLE people (name text PRIMARY KEY, home address, work frozen<address>, all_of_them list<frozen<phone>>);
INSERT INTO people (name, home, work) VALUES ('ann', {street: 'Elm 1', "Zip": '123', phones: {'cell': {country: 1, number: '555'}}}, {street: 'Oak 2'});
SELECT home.street, home."Zip", work.street, work.phones FROM people WHERE name = 'ann';
--> Elm 1 | 123 | Oak 2 | null

-- Fields are written individually. A frozen value is written as a whole.
SELECT context() FROM people WHERE name = 'ann';
--@ c
UPDATE people USING CONTEXT $c SET home.street = 'Elm 2', home."Zip" = null WHERE name = 'ann';
SELECT home FROM people WHERE name = 'ann';
--> {street: 'Elm 2', "Zip": null, phones: {'cell': {country: 1, number: '555'}}}
UPDATE people SET work.street = 'x' WHERE name = 'ann';
--! 2200 Invalid operation (work.street = …)
UPDATE people SET home.town = 'x' WHERE name = 'ann';
--! 2200 no field town

-- In a last-write-wins table, each field has a separate write time.
CREATE TABLE latest (name text PRIMARY KEY, home address) WITH conflict = 'lww';
UPDATE latest USING TIMESTAMP 20 SET home.street = 'new' WHERE name = 'ann';
UPDATE latest USING TIMESTAMP 10 SET home.street = 'old', home."Zip" = '9' WHERE name = 'ann';
SELECT home FROM latest WHERE name = 'ann';
--> {street: 'new', "Zip": '9', phones: null}
SELECT writetime(home.street), writetime(home."Zip"), ttl(home.street), maxwritetime(home.phones) FROM latest WHERE name = 'ann';
--> 20 | 10 | null | null
DELETE home.street, home."Zip" FROM latest WHERE name = 'ann';
SELECT home FROM latest WHERE name = 'ann';
-->

-- Adding and renaming fields does not change stored values.
ALTER TYPE phone ADD extension int;
ALTER TYPE phone RENAME number TO digits AND country TO prefix;
SELECT home.phones FROM people WHERE name = 'ann';
--> {'cell': {prefix: 1, digits: '555', extension: null}}
DROP TYPE phone;
--! 2200 still used by
CREATE TABLE by_phone (p frozen<phone> PRIMARY KEY, v int);
INSERT INTO by_phone (p, v) VALUES ({prefix: 1, digits: '2'}, 3);
SELECT v FROM by_phone WHERE p = {prefix: 1, digits: '2'};
--> 3
ALTER TYPE phone ADD another int;
--! 2200 used in the partition key

-- Adding a field does not change the identity of a clustering value.
CREATE TYPE point (x int, y int);
CREATE TABLE visits (k int, at frozen<point>, v int, PRIMARY KEY (k, at));
INSERT INTO visits (k, at, v) VALUES (1, {x: 2, y: 1}, 1);
INSERT INTO visits (k, at, v) VALUES (1, {x: 1}, 2);
ALTER TYPE point ADD z int;
SELECT at, v FROM visits WHERE k = 1;
--> {x: 1, y: null, z: null} | 2
--> {x: 2, y: 1, z: null} | 1
SELECT v FROM visits WHERE k = 1 AND at = {x: 2, y: 1};
--> 1

-- Adding a field does not change the identity of a collection element.
CREATE TYPE tag (name text);
CREATE TABLE tagged (k int PRIMARY KEY, s set<frozen<tag>>) WITH conflict = 'lww';
UPDATE tagged SET s = {{name: 'old'}, {name: 'new'}} WHERE k = 1;
ALTER TYPE tag ADD colour text;
UPDATE tagged SET s = s - {{name: 'old'}} WHERE k = 1;
SELECT s FROM tagged WHERE k = 1;
--> {{name: 'new', colour: null}}
