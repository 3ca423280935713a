-- The system tables that drivers read when they connect.
SELECT key, cluster_name, data_center, rack, partitioner, rpc_port FROM system.local WHERE key = 'local';
--> local | starling | datacenter1 | rack1 | org.apache.cassandra.dht.Murmur3Partitioner | 9042
select key from SYSTEM.LOCAL where key='local';
--> local
SELECT key FROM system.local;
--> local
SELECT peer FROM system.peers;
-->
SELECT host_id, peer, peer, rack FROM system.peers_v2;
-->
SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'system' AND table_name = 'local';
--> local
SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name IN ('system', 'nosuch');
--> system
SELECT keyspace_name, initial_tablets FROM system_schema.scylla_keyspaces;
--! 2200 scylla_keyspaces
SELECT * FROM system_schema.views WHERE keyspace_name = 'system_tables';
-->
CREATE TABLE t (k int PRIMARY KEY, tags set<text>);
SELECT flags FROM system_schema.tables WHERE keyspace_name = 'system_tables' AND table_name = 't';
--> {compound}
SELECT type FROM system_schema.columns
    WHERE keyspace_name = 'system_tables' AND table_name = 't' AND column_name = 'tags';
--> set<text>
SELECT DISTINCT keyspace_name FROM system_schema.columns WHERE keyspace_name = 'system_tables';
--> system_tables
SELECT DISTINCT table_name FROM system_schema.columns;
--! 2200 must only request partition key columns
CREATE TABLE u (a int, b int, c int, PRIMARY KEY (a, b));
SELECT table_name, count(*), max(column_name) FROM system_schema.columns
    WHERE keyspace_name = 'system_tables' GROUP BY table_name;
--> t | 2 | tags
--> u | 3 | c
SELECT count(*) FROM system_schema.columns
    WHERE keyspace_name = 'system_tables' GROUP BY keyspace_name, table_name LIMIT 1;
--> 2
SELECT count(*) FROM system_schema.columns GROUP BY kind;
--! 2200 only supported on the columns of the PRIMARY KEY
SELECT DISTINCT keyspace_name FROM system.table_estimates
    WHERE keyspace_name = 'system_tables' AND range_type = 'local_primary';
--> system_tables
UPDATE system.local SET rack = 'mine' WHERE key = 'local';
--! 2100 system
