-- User-defined types: fields are written individually, or as a single value if frozen.
CREATE TYPE phone (country int, number text);
CREATE TYPE address (street text, "Zip" text, phones frozen<map<text, phone>>);
CREATE TYPE phone (country int);
--! 2200 A user type with name 'phone' already exists
CREATE TABLE people (name text PRIMARY KEY, home address, work frozen<address>, all_of_them list<frozen<phone>>);
INSERT INTO people (name, home, work) VALUES ('ann', {street: 'Elm 1', "Zip": '123', phones: {'cell': {country: 1, number: '555'}}}, {street: 'Oak 2'});
SELECT * FROM people;
--> ann | null | {street: 'Elm 1', "Zip": '123', phones: {'cell': {country: 1, number: '555'}}} | {street: 'Oak 2', "Zip": null, phones: null}
SELECT home.street, home."Zip", work.street, work.phones FROM people WHERE name = 'ann';
--> Elm 1 | 123 | Oak 2 | null
UPDATE people SET home.street = 'Elm 2', home."Zip" = null WHERE name = 'ann';
SELECT home FROM people WHERE name = 'ann';
--siblings> {street: 'Elm 2', "Zip": null, phones: {'cell': {country: 1, number: '555'}}}
--siblings> {street: 'Elm 1', "Zip": '123', phones: {'cell': {country: 1, number: '555'}}}
--lww> {street: 'Elm 2', "Zip": null, phones: {'cell': {country: 1, number: '555'}}}
UPDATE people SET all_of_them = [{country: 49, number: '030'}, {number: '1'}] WHERE name = 'bob';
SELECT name, all_of_them FROM people;
--siblings> bob | [{country: 49, number: '030'}, {country: null, number: '1'}]
--siblings> ann | null
--siblings> ann | null
--lww> bob | [{country: 49, number: '030'}, {country: null, number: '1'}]
--lww> ann | null
DELETE home.phones FROM people WHERE name = 'ann';
SELECT home FROM people WHERE name = 'ann';
--siblings> {street: 'Elm 2', "Zip": null, phones: null}
--siblings> {street: 'Elm 2', "Zip": null, phones: {'cell': {country: 1, number: '555'}}}
--siblings> {street: 'Elm 1', "Zip": '123', phones: {'cell': {country: 1, number: '555'}}}
--lww> {street: 'Elm 2', "Zip": null, phones: null}
INSERT INTO people (name, home) VALUES ('cat', ('Fir 3', '9'));
--! 2200 Invalid value for home: a tuple is not an address; write {field: value}
INSERT INTO people (name, home) VALUES ('cat', {town: 'Ulm'});
--! 2200 Invalid value for home: Unknown field 'town' in value of user defined type address
INSERT INTO people (name, home) VALUES ('cat', {street: 3});
--! 2200 Invalid INTEGER constant (3) for "home.street" of type text: an integer is not a text
UPDATE people SET work.street = 'x' WHERE name = 'ann';
--! 2200 Invalid operation (work.street = …) for column work of type frozen<address>
UPDATE people SET home.town = 'x' WHERE name = 'ann';
--! 2200 home of type address has no field town
SELECT home.town FROM people;
--! 2200 home of type address has no field town
ALTER TYPE phone ADD extension int;
ALTER TYPE phone RENAME number TO digits AND country TO prefix;
SELECT all_of_them FROM people WHERE name = 'bob';
--> [{prefix: 49, digits: '030', extension: null}, {prefix: null, digits: '1', extension: null}]
ALTER TYPE phone ADD digits int;
--! 2200 Cannot add field digits to type user_types.phone: a field with name digits already exists
ALTER TYPE phone RENAME nothing TO something;
--! 2200 Unknown field nothing in user type user_types.phone
ALTER TYPE phone ALTER digits TYPE blob;
--! 2200 Altering field types is no longer supported
ALTER TYPE nowhere ADD x int;
--! 2200 Type user_types.nowhere doesn't exist
SELECT type_name, field_names, field_types FROM system_schema.types WHERE keyspace_name = 'user_types';
--> address | [street, Zip, phones] | [text, text, frozen<map<text, frozen<phone>>>]
--> phone | [prefix, digits, extension] | [int, text, int]
DROP TYPE phone;
--! 2200 Cannot drop user type 'user_types.phone' as it is still used by user types address
DROP TYPE IF EXISTS nowhere;
DROP TYPE nowhere;
--! 2200 Type user_types.nowhere doesn't exist
CREATE TYPE looped (x frozen<looped>);
--! 2200 Unknown type user_types.looped
CREATE TYPE empty ();
--! 2000 line 1:20: expected a field, found `)`
CREATE TYPE int (x int);
--! 2200 int is a native type: choose another name for the new type
CREATE TYPE counted (x counter);
--! 2200 Counters are not allowed inside collections, tuples or user-defined types: counter
CREATE TYPE twice (x int, x text);
--! 2200 Duplicate field name 'x' in type 'twice'
CREATE TABLE by_phone (p phone PRIMARY KEY);
--! 2200 Invalid non-frozen user-defined type "user_types.phone" for PRIMARY KEY column 'p'
CREATE TABLE by_phone (p frozen<phone> PRIMARY KEY, v int);
INSERT INTO by_phone (p, v) VALUES ({prefix: 1, digits: '2'}, 3);
SELECT * FROM by_phone WHERE p = {prefix: 1, digits: '2'};
--> {prefix: 1, digits: '2', extension: null} | 3
CREATE TABLE unknown_type (k int PRIMARY KEY, v nowhere);
--! 2200 Unknown type user_types.nowhere
