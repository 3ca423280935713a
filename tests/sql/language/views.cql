-- A materialized view shows the rows of its table under another primary key.
CREATE TABLE t (k int, c int, v text, n int, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC);
CREATE MATERIALIZED VIEW by_v AS SELECT * FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND
    v IS NOT NULL PRIMARY KEY (v, k, c);
CREATE MATERIALIZED VIEW some AS SELECT c, k FROM t WHERE k IN (1, 2) AND (c) > (1) AND
    n IS NOT NULL PRIMARY KEY (c, k) WITH CLUSTERING ORDER BY (k DESC) AND comment = 'a part';
INSERT INTO t (k, c, v, n) VALUES (1, 1, 'a', 10);
INSERT INTO t (k, c, v, n) VALUES (1, 2, 'a', 20);
INSERT INTO t (k, c, v) VALUES (2, 2, 'a');
INSERT INTO t (k, c, v, n) VALUES (3, 2, 'b', 40);
UPDATE t SET n = 50 WHERE k = 2 AND c = 3;
SELECT * FROM by_v;
SELECT * FROM by_v WHERE v = 'a' AND k = 1 AND c = 2;
SELECT * FROM by_v WHERE v = 'a' AND k = 1 AND c = 9;
SELECT k, c FROM by_v WHERE v = 'a' ORDER BY k DESC LIMIT 2;
SELECT k, c FROM by_v WHERE v IN ('a', 'b') AND k > 1;
SELECT k, c FROM by_v WHERE token(v) > token('a');
SELECT DISTINCT v FROM by_v;
SELECT v, count(*), sum(n) FROM by_v GROUP BY v;
SELECT JSON * FROM by_v PER PARTITION LIMIT 1;
SELECT k, ttl(n) FROM by_v WHERE n > 10 ALLOW FILTERING;
SELECT * FROM by_v WHERE n = 10;
-- The definition filters by key columns only. An unselected column keeps a row alive.
SELECT * FROM some;
SELECT * FROM some WHERE c = 2 AND k = 3;
SELECT DISTINCT c FROM some;
SELECT count(*) FROM some WHERE c = 2;
DELETE FROM t WHERE k = 1 AND c = 1;
UPDATE t SET v = 'b' WHERE k = 2 AND c = 2 IF EXISTS;
SELECT * FROM by_v;
-- The views follow their table.
ALTER TABLE t ADD (m int, s int STATIC);
ALTER TABLE t RENAME c TO "C";
ALTER MATERIALIZED VIEW by_v WITH comment = 'all' AND default_time_to_live = 0;
SELECT * FROM by_v WHERE v = 'a';
SELECT * FROM some WHERE "C" = 2;
SELECT view_name, base_table_name, include_all_columns, comment FROM system_schema.views WHERE
    keyspace_name = 'views';
SELECT where_clause FROM system_schema.views WHERE keyspace_name = 'views';
SELECT column_name, kind, position, clustering_order FROM system_schema.columns WHERE keyspace_name
    = 'views' AND table_name = 'by_v';
SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'views';
SELECT index_name FROM system_schema.indexes WHERE keyspace_name = 'views';
SELECT * FROM system."IndexInfo" WHERE table_name = 'views';
SELECT * FROM system.built_views WHERE keyspace_name = 'views';
SELECT view_name, status FROM system_distributed.view_build_status WHERE keyspace_name = 'views' AND
    view_name = 'by_v';
DESCRIBE TABLES;
-- In a siblings table, each version is under its own key.
INSERT INTO t (k, "C", v, n) VALUES (3, 2, 'c', 41);
SELECT v, n FROM by_v WHERE v IN ('b', 'c') AND k = 3;
-- A row leaves the view when its key column becomes null.
INSERT INTO t (k, "C", v) VALUES (4, 1, 'd') USING TTL 1000;
SELECT count(*) FROM by_v WHERE v = 'd';
UPDATE t SET v = null WHERE k = 4 AND "C" = 1 IF EXISTS;
SELECT count(*) FROM by_v WHERE v = 'd';
-- A new view has the existing rows, and none of an earlier view with its name.
DROP MATERIALIZED VIEW some;
SELECT * FROM some;
CREATE MATERIALIZED VIEW some AS SELECT n, k, "C" FROM t
    WHERE n IS NOT NULL AND k < 1 + 2 AND "C" IS NOT NULL PRIMARY KEY ((n, k, "C"));
SELECT * FROM some;
SELECT * FROM some WHERE n = 20 AND k = 1 AND "C" = 2;
TRUNCATE t;
SELECT count(*) FROM by_v;
DROP MATERIALIZED VIEW some;
DROP MATERIALIZED VIEW by_v;
DROP TABLE t;
