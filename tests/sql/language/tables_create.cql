-- Valid table definitions, and the errors for invalid ones.
CREATE TABLE a (k int PRIMARY KEY);
CREATE TABLE a (k int PRIMARY KEY);
--! 2400 table tables_create.a already exists
CREATE TABLE a (other text PRIMARY KEY);
--! 2400 table tables_create.a already exists
CREATE TABLE b (k int, c text, v text, PRIMARY KEY (k, c));
CREATE TABLE c (k1 int, k2 text, c1 int, c2 int, s text STATIC, v text, PRIMARY KEY ((k1, k2), c1, c2)) WITH CLUSTERING ORDER BY (c1 DESC, c2 ASC);
CREATE TABLE d (k int, c int, PRIMARY KEY ((k), c)) WITH COMPACT STORAGE;
CREATE TABLE tables_create.e (k int PRIMARY KEY,, v text,);
CREATE COLUMNFAMILY f (k int PRIMARY KEY, v text);
SELECT column_name, clustering_order, kind, position, type FROM system_schema.columns WHERE keyspace_name = 'tables_create' AND table_name = 'c';
--> c1 | desc | clustering | 0 | int
--> c2 | asc | clustering | 1 | int
--> k1 | none | partition_key | 0 | int
--> k2 | none | partition_key | 1 | text
--> s | none | static | -1 | text
--> v | none | regular | -1 | text
SELECT table_name, flags FROM system_schema.tables WHERE keyspace_name = 'tables_create';
--> a | {compound}
--> b | {compound}
--> c | {compound}
--> d | {dense}
--> e | {compound}
--> f | {compound}
CREATE TABLE bad (k int);
--! 2200 No PRIMARY KEY specified for table 'bad' (exactly one required)
CREATE TABLE bad (k int PRIMARY KEY, c int PRIMARY KEY);
--! 2200 Multiple PRIMARY KEY specified for table 'bad' (exactly one required)
CREATE TABLE bad (k int PRIMARY KEY, PRIMARY KEY (k));
--! 2200 Multiple PRIMARY KEY specified for table 'bad' (exactly one required)
CREATE TABLE bad (k int, PRIMARY KEY (nowhere));
--! 2200 Unknown column 'nowhere' referenced in PRIMARY KEY for table 'bad'
CREATE TABLE bad (k int, PRIMARY KEY (k, k));
--! 2200 Duplicate column 'k' in PRIMARY KEY clause for table 'bad'
CREATE TABLE bad (k int PRIMARY KEY, v int, v text);
--! 2200 Duplicate column 'v' declaration for table 'bad'
CREATE TABLE bad (k int PRIMARY KEY, v number);
--! 2200 Unknown type tables_create.number
CREATE TABLE bad (k int PRIMARY KEY, s int STATIC);
--! 2200 Static columns are only useful (and thus allowed) if the table has at least one clustering column
CREATE TABLE bad (k int STATIC PRIMARY KEY, v int);
--! 2200 Static column 'k' cannot be part of the PRIMARY KEY
CREATE TABLE bad (k int, c int STATIC, PRIMARY KEY (k, c));
--! 2200 Static column 'c' cannot be part of the PRIMARY KEY
CREATE TABLE bad (k int, c int, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (k DESC);
--! 2200 Only clustering key columns can be defined in CLUSTERING ORDER directive: [k] are not clustering col
CREATE TABLE bad (k int, c int, d int, PRIMARY KEY (k, c, d)) WITH CLUSTERING ORDER BY (d DESC);
--! 2200 Missing CLUSTERING ORDER for column c
CREATE TABLE bad (k int, c int, d int, PRIMARY KEY (k, c, d)) WITH CLUSTERING ORDER BY (d DESC, c ASC);
--! 2200 The order of columns in the CLUSTERING ORDER directive must match that of the clustering columns (c
CREATE TABLE bad (k int, c int, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c UP);
--! 2000 line 1:81: expected `,` or `)`, found `UP`
CREATE TABLE bad (k counter PRIMARY KEY);
--! 2200 counter type is not supported for PRIMARY KEY column 'k'
CREATE TABLE bad ();
--! 2000 line 1:19: expected a column or PRIMARY KEY, found `)`
CREATE TABLE nowhere.t (k int PRIMARY KEY);
--! 2200 Keyspace 'nowhere' doesn't exist
CREATE TABLE a_name_that_is_much_longer_than_the_forty_eight_characters_allowed (k int PRIMARY KEY);
CREATE TABLE like_b LIKE b;
--! 2000 line 1:21: expected `(`, found `LIKE`
DROP TABLE a;
DROP TABLE a;
--! 2200 Table 'tables_create.a' doesn't exist
DROP TABLE IF EXISTS a;
DROP TABLE IF EXISTS nowhere.t;
DROP COLUMNFAMILY f;
SELECT * FROM a;
--! 2200 unconfigured table a: table a does not exist
