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
--> a | 1 | 2 | 20
--> a | 1 | 1 | 10
--> a | 2 | 2 | null
--> b | 3 | 2 | 40
SELECT * FROM by_v WHERE v = 'a' AND k = 1 AND c = 2;
--> a | 1 | 2 | 20
SELECT * FROM by_v WHERE v = 'a' AND k = 1 AND c = 9;
-->
SELECT k, c FROM by_v WHERE v = 'a' ORDER BY k DESC LIMIT 2;
--> 2 | 2
--> 1 | 1
SELECT k, c FROM by_v WHERE v IN ('a', 'b') AND k > 1;
--> 2 | 2
--> 3 | 2
SELECT k, c FROM by_v WHERE token(v) > token('a');
--> 3 | 2
SELECT DISTINCT v FROM by_v;
--> a
--> b
SELECT v, count(*), sum(n) FROM by_v GROUP BY v;
--> a | 3 | 30
--> b | 1 | 40
SELECT JSON * FROM by_v PER PARTITION LIMIT 1;
--> {"v": "a", "k": 1, "c": 2, "n": 20}
--> {"v": "b", "k": 3, "c": 2, "n": 40}
SELECT k, ttl(n) FROM by_v WHERE n > 10 ALLOW FILTERING;
--> 1 | null
--> 3 | null
SELECT * FROM by_v WHERE n = 10;
--! 2200 Cannot execute this query as it might involve data filtering and thus may have unpredictable perform
-- The definition filters by key columns only. An unselected column keeps a row alive.
SELECT * FROM some;
--> 2 | 2
--> 2 | 1
--> 3 | 2
SELECT * FROM some WHERE c = 2 AND k = 3;
-->
SELECT DISTINCT c FROM some;
--> 2
--> 3
SELECT count(*) FROM some WHERE c = 2;
--> 2
DELETE FROM t WHERE k = 1 AND c = 1;
UPDATE t SET v = 'b' WHERE k = 2 AND c = 2 IF EXISTS;
--> true
SELECT * FROM by_v;
--> a | 1 | 2 | 20
--> b | 2 | 2 | null
--> b | 3 | 2 | 40
-- The views follow their table.
ALTER TABLE t ADD (m int, s int STATIC);
ALTER TABLE t RENAME c TO "C";
ALTER MATERIALIZED VIEW by_v WITH comment = 'all' AND default_time_to_live = 0;
SELECT * FROM by_v WHERE v = 'a';
--> a | 1 | 2 | null | 20
SELECT * FROM some WHERE "C" = 2;
--> 2 | 2
--> 2 | 1
SELECT view_name, base_table_name, include_all_columns, comment FROM system_schema.views WHERE
    keyspace_name = 'views';
--> by_v | t | true | all
--> some | t | false | a part
SELECT where_clause FROM system_schema.views WHERE keyspace_name = 'views';
--> k IS NOT NULL AND "C" IS NOT NULL AND v IS NOT NULL
--> k IN (1, 2) AND ("C") > (1) AND n IS NOT NULL
SELECT column_name, kind, position, clustering_order FROM system_schema.columns WHERE keyspace_name
    = 'views' AND table_name = 'by_v';
--> C | clustering | 1 | desc
--> k | clustering | 0 | asc
--> m | regular | -1 | none
--> n | regular | -1 | none
--> v | partition_key | 0 | none
SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'views';
--> t
SELECT index_name FROM system_schema.indexes WHERE keyspace_name = 'views';
-->
SELECT * FROM system."IndexInfo" WHERE table_name = 'views';
-->
SELECT * FROM system.built_views WHERE keyspace_name = 'views';
--> views | by_v | true
--> views | some | true
SELECT view_name, status FROM system_distributed.view_build_status WHERE keyspace_name = 'views' AND
    view_name = 'by_v';
--> by_v | SUCCESS
DESCRIBE TABLES;
--> views | table | t
-- In a siblings table, each version is under its own key.
INSERT INTO t (k, "C", v, n) VALUES (3, 2, 'c', 41);
SELECT v, n FROM by_v WHERE v IN ('b', 'c') AND k = 3;
--siblings> b | 40
--siblings> c | 41
--lww> c | 41
-- A row leaves the view when its key column becomes null.
INSERT INTO t (k, "C", v) VALUES (4, 1, 'd') USING TTL 1000;
SELECT count(*) FROM by_v WHERE v = 'd';
--> 1
UPDATE t SET v = null WHERE k = 4 AND "C" = 1 IF EXISTS;
--> true
SELECT count(*) FROM by_v WHERE v = 'd';
--> 0
-- A new view has the existing rows, and none of an earlier view with its name.
DROP MATERIALIZED VIEW some;
SELECT * FROM some;
--! 2200 unconfigured table some: table some does not exist
CREATE MATERIALIZED VIEW some AS SELECT n, k, "C" FROM t
    WHERE n IS NOT NULL AND k < 1 + 2 AND "C" IS NOT NULL PRIMARY KEY ((n, k, "C"));
SELECT * FROM some;
--> 20 | 1 | 2
--> 50 | 2 | 3
SELECT * FROM some WHERE n = 20 AND k = 1 AND "C" = 2;
--> 20 | 1 | 2
TRUNCATE t;
SELECT count(*) FROM by_v;
--> 0
DROP MATERIALIZED VIEW some;
DROP MATERIALIZED VIEW by_v;
DROP TABLE t;
-- The short forms of Cassandra 3 and ScyllaDB.
CREATE TABLE items (k int, c int, city text, price decimal, PRIMARY KEY (k, c))
    WITH CLUSTERING ORDER BY (c DESC);
CREATE MATERIALIZED VIEW by_city AS SELECT price FROM items WHERE city IS NOT NULL
    PRIMARY KEY (city, k, c) WITH CLUSTERING ORDER BY (k DESC);
CREATE MATERIALIZED VIEW by_price AS SELECT * FROM items WHERE price IS NOT NULL
    PRIMARY KEY (k, price, c) WITH CLUSTERING ORDER BY (c ASC, k DESC);
CREATE MATERIALIZED VIEW swapped AS SELECT k FROM items PRIMARY KEY (c, k);
INSERT INTO items (k, c, city, price) VALUES (1, 1, 'a', 19.90);
INSERT INTO items (k, c, city, price) VALUES (1, 2, 'a', 19.9);
INSERT INTO items (k, c, city, price) VALUES (2, 1, 'a', 0.00);
INSERT INTO items (k, c, city, price) VALUES (1, 3, '', 100.00);
SELECT * FROM by_city WHERE city = 'a';
--> a | 2 | 1 | 0.00
--> a | 1 | 2 | 19.9
--> a | 1 | 1 | 19.90
SELECT * FROM swapped WHERE c = 3;
--> 3 | 1
-- A decimal keeps its scale, but is sorted and grouped by its value.
SELECT price, c FROM by_price WHERE k = 1;
--> 19.90 | 1
--> 19.9 | 2
--> 100.00 | 3
SELECT price, count(*), sum(price) FROM by_price WHERE k = 1 AND price <= 19.9 GROUP BY price;
--> 19.90 | 2 | 39.80
SELECT JSON price FROM by_price WHERE k = 2 AND price = 0;
--> {"price": 0.00}
-- The empty key has the minimum token. It is in the first range of the ring, and in no other.
SELECT k, c FROM by_city WHERE city = '';
--> 1 | 3
SELECT c FROM by_city WHERE token(city) > -9223372036854775808 AND token(city) < token('a');
--> 3
SELECT count(*) FROM by_city WHERE token(city) > token('a') AND token(city) <= -9223372036854775808;
--> 0
SELECT DISTINCT city FROM by_city WHERE token(city) > token('');
--> a
-- Only a constant relation keeps rows out of the view's entries.
CREATE TABLE log (day date, level text, id int, PRIMARY KEY (day, level, id))
    WITH CLUSTERING ORDER BY (level DESC, id ASC);
INSERT INTO log (day, level, id) VALUES ('2020-01-01', 'error', 1);
CREATE MATERIALIZED VIEW past AS SELECT * FROM log WHERE day < toDate(now()) AND level LIKE 'err%'
    AND (level, id) < ('error', 4) AND id != 2 PRIMARY KEY ((id, level), day);
SELECT id FROM past;
--> 1
INSERT INTO log (day, level, id) VALUES ('2020-01-01', 'error', 2);
INSERT INTO log (day, level, id) VALUES ('2020-01-01', 'error', 3);
INSERT INTO log (day, level, id) VALUES ('2020-01-01', 'error', 4);
INSERT INTO log (day, level, id) VALUES ('2020-01-01', 'debug', 3);
INSERT INTO log (day, level, id) VALUES ('2999-01-01', 'error', 3);
SELECT count(*), sum(id) FROM past;
--> 2 | 4
