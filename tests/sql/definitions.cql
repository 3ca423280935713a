-- Creating and dropping tables.
CREATE TABLE t (k int PRIMARY KEY, v text);
CREATE TABLE t (k int PRIMARY KEY);
--! 2400 t
CREATE TABLE IF NOT EXISTS t (k int PRIMARY KEY);
SELECT column_name, kind, position, type FROM system_schema.columns
    WHERE keyspace_name = 'definitions' AND table_name = 't';
--> k | partition_key | 0 | int
--> v | regular | -1 | text
INSERT INTO t (k, v) VALUES (1, 'old');
DROP TABLE t;
SELECT v FROM t WHERE k = 1;
--! 2200 unconfigured table t
DROP TABLE t;
--! 2200 t
DROP TABLE IF EXISTS t;

-- A table that is recreated with the same name is a new table.
CREATE TABLE t (k int PRIMARY KEY, v text);
SELECT v FROM t WHERE k = 1;
-->

CREATE KEYSPACE definitions_2 WITH replication =
    {'class': 'NetworkTopologyStrategy', 'replication_factor': 1};
SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = 'definitions_2';
USE definitions_2;
SELECT v FROM t WHERE k = 1;
--! 2200 unconfigured table t
SELECT v FROM definitions.t WHERE k = 1;
-->
DROP KEYSPACE definitions_2;
SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = 'definitions_2';
-->
CREATE TABLE definitions_2.t (k int PRIMARY KEY);
--! 2200 definitions_2

-- An exception to a common replication factor must name an existing data center.
CREATE KEYSPACE misspelled
    WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1, 'DC2': 0};
--! 2300 Unrecognized strategy option {DC2}
