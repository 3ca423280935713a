-- INSERT writes a row: with or without values, twice, with a TTL.
CREATE TABLE t (k int, c int, v text, w int, PRIMARY KEY (k, c));
INSERT INTO t (k, c, v) VALUES (1, 1, 'a');
INSERT INTO t (k, c) VALUES (1, 2);
INSERT INTO t (v, c, k) VALUES ('other order', 3, 1);
INSERT INTO t (k, c, w) VALUES (1, 1, 10);
INSERT INTO t (k, c, v) VALUES (1, 1, null);
SELECT * FROM t WHERE k = 1;
--siblings> 1 | 1 | null | null
--siblings> 1 | 1 | null | 10
--siblings> 1 | 1 | a | null
--siblings> 1 | 2 | null | null
--siblings> 1 | 3 | other order | null
--lww> 1 | 1 | null | 10
--lww> 1 | 2 | null | null
--lww> 1 | 3 | other order | null
INSERT INTO insert.t (k, c, v) VALUES (2, 1, 'with keyspace');
--! 2000 line 1:13: expected a table, found `insert`
INSERT INTO t (k, c, v) VALUES (2, 2, 'old') USING TIMESTAMP 1000;
--siblings! 2200 USING TIMESTAMP is not allowed on insert.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on insert.t: timestamps order writes only in a table WITH conflict =
INSERT INTO t (k, c, v) VALUES (2, 2, 'older') USING TIMESTAMP 999;
--siblings! 2200 USING TIMESTAMP is not allowed on insert.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on insert.t: timestamps order writes only in a table WITH conflict =
INSERT INTO t (k, c, v, w) VALUES (2, 3, 'both', 1) USING TTL 100000 AND TIMESTAMP 1000;
--siblings! 2200 USING TIMESTAMP is not allowed on insert.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on insert.t: timestamps order writes only in a table WITH conflict =
INSERT INTO t (k, c, v) VALUES (2, 4, 'no end') USING TTL 0;
SELECT * FROM t WHERE k = 2;
--siblings> 2 | 4 | no end | null
--lww> 2 | 2 | old | null
--lww> 2 | 3 | both | 1
--lww> 2 | 4 | no end | null
--merge> 2 | 4 | no end | null
INSERT INTO t (k, v) VALUES (1, 'no clustering');
--! 2200 Some clustering keys are missing: c
INSERT INTO t (c, v) VALUES (1, 'no partition');
--! 2200 Some partition key parts are missing: k
INSERT INTO t (k, c, v) VALUES (1, 2);
--! 2200 Unmatched column names/values
INSERT INTO t (k, c) VALUES (1, 2, 3);
--! 2200 Unmatched column names/values
INSERT INTO t (k, c, nothing) VALUES (1, 2, 3);
--! 2200 Undefined column name nothing in table insert.t
INSERT INTO t (k, c, v, v) VALUES (1, 2, 'a', 'b');
--! 2200 Multiple definitions found for column v
INSERT INTO t VALUES (1, 2, 'x', 3);
--! 2000 line 1:15: expected `(`, found `VALUES`
INSERT INTO t (k, c) VALUES (1, null);
--! 2200 Invalid null value for c
INSERT INTO nowhere (k) VALUES (1);
--! 2200 unconfigured table nowhere: table nowhere does not exist
INSERT INTO nowhere.t (k) VALUES (1);
--! 2200 keyspace nowhere does not exist
INSERT INTO t (k, c) VALUES (1, 2) USING TTL -1;
--! 2200 A TTL must be greater or equal to 0, but was -1
INSERT INTO t (k, c) VALUES (1, 2) USING TTL 'long';
--! 2000 line 1:46: expected an integer or a bind marker, found `'long'`
INSERT INTO t (k, c) VALUES (1, 2) USING TTL 700000000;
--! 2200 ttl is too large. requested (700000000) maximum (630720000)
INSERT INTO t (k, c) VALUES (1, 2) USING TIMESTAMP 1.5;
--! 2000 line 1:52: expected an integer or a bind marker, found `1.5`
INSERT INTO t (k, c) VALUES (1, ?);
--! 2200 Invalid amount of bind variables: 1 markers in the statement, 0 values
INSERT INTO t (k, c) VALUES (:a, :b);
--! 2200 Invalid amount of bind variables: 2 markers in the statement, 0 values
INSERT INTO t (k, c) VALUES (71, 2), (73, 4), (71, 1);
SELECT k, c FROM t WHERE k IN (71, 73);
--> 71 | 1
--> 71 | 2
--> 73 | 4
INSERT INTO t (k, c) VALUES ((int) 5, (int) 6);
SELECT * FROM t WHERE k = 5;
--> 5 | 6 | null | null
