-- Creating, altering and dropping keyspaces, and the errors for invalid options.
CREATE KEYSPACE ks1 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE KEYSPACE ks1 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
--! 2400 keyspace ks1 already exists
CREATE KEYSPACE IF NOT EXISTS ks1 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE KEYSPACE ks2 WITH REPLICATION = {'class': 'NetworkTopologyStrategy', 'replication_factor': '1'} AND DURABLE_WRITES = false;
CREATE KEYSPACE "Ks3" WITH replication = { 'class' : 'org.apache.cassandra.locator.SimpleStrategy', 'replication_factor' : '1' } AND durable_writes = true;
SELECT keyspace_name, durable_writes, replication FROM system_schema.keyspaces WHERE keyspace_name IN ('ks1', 'Ks3');
--> Ks3 | true | {'class': 'org.apache.cassandra.locator.SimpleStrategy', 'replication_factor': '1'}
--> ks1 | true | {'class': 'org.apache.cassandra.locator.SimpleStrategy', 'replication_factor': '1'}
SELECT durable_writes FROM system_schema.keyspaces WHERE keyspace_name = 'ks2';
--> false
ALTER KEYSPACE ks1 WITH durable_writes = false;
SELECT durable_writes, replication FROM system_schema.keyspaces WHERE keyspace_name = 'ks1';
--> false | {'class': 'org.apache.cassandra.locator.SimpleStrategy', 'replication_factor': '1'}
ALTER KEYSPACE ks1 WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 1};
SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = 'ks1';
--> {'class': 'org.apache.cassandra.locator.NetworkTopologyStrategy', 'datacenter1': '1'}
ALTER KEYSPACE IF EXISTS nowhere WITH durable_writes = true;
ALTER KEYSPACE nowhere WITH durable_writes = true;
--! 2200 Keyspace 'nowhere' doesn't exist
CREATE KEYSPACE plain;
DROP KEYSPACE plain;
CREATE KEYSPACE plain WITH durable_writes = true;
SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = 'plain';
--> {'class': 'org.apache.cassandra.locator.NetworkTopologyStrategy', 'datacenter1': '1'}
DROP KEYSPACE plain;
CREATE KEYSPACE ks4 WITH replication = {'class': 'SimpleStrategy'};
SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = 'ks4';
--> {'class': 'org.apache.cassandra.locator.SimpleStrategy', 'replication_factor': '1'}
CREATE KEYSPACE bad3 WITH replication = {'class': 'NoSuchStrategy', 'replication_factor': 1};
--! 2300 Unable to find replication strategy class 'NoSuchStrategy'
CREATE KEYSPACE bad4 WITH replication = {'replication_factor': 1};
--! 2300 Missing replication strategy class
CREATE KEYSPACE bad5 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 'x'};
--! 2300 Replication factor must be a number from 0 to 255; found x
CREATE KEYSPACE bad6 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': -1};
--! 2300 Replication factor must be a number from 0 to 255; found -1
CREATE KEYSPACE bad7 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1, 'datacenter1': 1};
--! 2300 Unrecognized strategy option {datacenter1} passed to SimpleStrategy
CREATE KEYSPACE bad8 WITH replication = {'class': 'NetworkTopologyStrategy', 'nowhere': 1};
--! 2300 Unrecognized strategy option {nowhere} passed to NetworkTopologyStrategy for keyspace bad8: no data
CREATE KEYSPACE bad9 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1} AND nonsense = 1;
--! 2000 Unknown property 'nonsense'
CREATE KEYSPACE bad10 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1} AND durable_writes = 'perhaps';
--! 2000 Invalid boolean value perhaps for 'durable_writes'. Positive values can be '1', 'true' or 'yes'. Neg
CREATE KEYSPACE "not plain" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
--! 2200 Keyspace name must not be empty and must contain alphanumeric or underscore characters only (got "no
CREATE KEYSPACE a_name_that_is_much_longer_than_forty_eight_characters WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
--! 2200 Keyspace name must not be more than 48 characters long (got 54 characters for "a_name_that_is_much_l
DROP KEYSPACE ks1;
DROP KEYSPACE ks1;
--! 2200 Keyspace 'ks1' doesn't exist
DROP KEYSPACE IF EXISTS ks1;
DROP KEYSPACE ks2;
DROP KEYSPACE Ks3;
--! 2200 Keyspace 'ks3' doesn't exist
DROP KEYSPACE "Ks3";
DROP KEYSPACE IF EXISTS a_name_that_is_much_longer_than_forty_eight_characters;
DROP KEYSPACE ks4;
DROP KEYSPACE IF EXISTS bad3;
DROP KEYSPACE IF EXISTS bad4;
DROP KEYSPACE IF EXISTS bad5;
DROP KEYSPACE IF EXISTS bad6;
DROP KEYSPACE IF EXISTS bad7;
DROP KEYSPACE IF EXISTS bad8;
DROP KEYSPACE IF EXISTS bad9;
DROP KEYSPACE IF EXISTS bad10;
