-- Only quoted names are case-sensitive. Comments are allowed anywhere.
-- A comment that starts with dashes.
// a comment of slashes
/* one of
   several lines; with a semicolon */
CREATE TABLE Mixed (Key INT Primary Key, "Value" TeXt, "with space" int, "a""quote" int, "select" int) /* at the end */;
insert into MIXED (KEY, "Value", "with space", "a""quote", "select") values (1, 'x', 2, 3, 4);
SeLeCt * FrOm mixed;
--> 1 | x | 3 | 4 | 2
SELECT KEY, "Value" FROM mixed;
--> 1 | x
SELECT "key", "with space", "a""quote", "select" FROM "mixed";
--> 1 | 2 | 3 | 4
SELECT Value FROM mixed;
--! 2200 Undefined column name value in table names_comments.mixed
SELECT "Key" FROM mixed;
--! 2200 Undefined column name "Key" in table names_comments.mixed
SELECT * FROM "Mixed";
--! 2200 unconfigured table Mixed: table Mixed does not exist
SELECT select FROM mixed;
--! 2000 line 1:8: expected a column, a function or a value, found `select`
SELECT key -- the rest of a line
FROM mixed // another
WHERE key = 1 /* and no more */;
--> 1
SELECT/**/key/**/FROM/**/mixed;
--> 1
SELECT key AS "Key", "Value" AS Value, key AS key FROM mixed;
--> 1 | x | 1
CREATE TABLE "CamelCase" ("Id" int PRIMARY KEY);
SELECT "Id" FROM "CamelCase";
-->
SELECT Id FROM CamelCase;
--! 2200 unconfigured table camelcase: table camelcase does not exist
-- Unreserved keywords as names.
CREATE TABLE type (key text PRIMARY KEY, type text, ttl int, timestamp timestamp, date date, values int, user text, role text, json text, filtering int, count int, writetime int, token_ int, as_ int);
INSERT INTO type (key, type, ttl, timestamp, date, values, json, count) VALUES ('a', 'b', 1, 0, '1970-01-01', 2, '{}', 3);
SELECT type, ttl, timestamp, date, values, json, count FROM type;
--> b | 1 | 0 | 1970-01-01 | 2 | {} | 3
CREATE TABLE t (order int PRIMARY KEY);
--! 2000 line 1:17: expected a column or PRIMARY KEY, found `order`
CREATE TABLE t (from int PRIMARY KEY);
--! 2000 line 1:17: expected a column or PRIMARY KEY, found `from`
CREATE TABLE t (1st int PRIMARY KEY);
--! 2000 line 1:17: expected a column or PRIMARY KEY, found `1`
CREATE TABLE t (_x int PRIMARY KEY);
--! 2000 line 1:17: expected a column or PRIMARY KEY, found `_`
CREATE TABLE "no-dash" (k int PRIMARY KEY);
--! 2300 Table name must not be empty and must contain alphanumeric or underscore characters only (got "no-da
CREATE TABLE "" (k int PRIMARY KEY);
--! 2000 line 1:14: expected a name between the quotes, found `""`
CREATE TABLE t ("" int, k int PRIMARY KEY);
--! 2000 line 1:17: expected a name between the quotes, found `""`
SELECT keyspace_name, table_name FROM system_schema.tables WHERE keyspace_name = 'names_comments';
--> names_comments | CamelCase
--> names_comments | mixed
--> names_comments | type
SELECT  names_comments . mixed . key FROM mixed;
--! 2200 Undefined column name names_comments in table names_comments.mixed
SELECT key FROM names_comments . mixed;
--> 1
