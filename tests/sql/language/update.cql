-- UPDATE writes columns of a row. The row does not have to exist.
CREATE TABLE t (k int, c int, v text, w int, l list<int>, PRIMARY KEY (k, c));
UPDATE t SET v = 'made by update' WHERE k = 1 AND c = 1;
SELECT * FROM t;
--> 1 | 1 | null | made by update | null
UPDATE t SET v = 'x', w = 5 WHERE k = 1 AND c = 1;
UPDATE t SET v = null, w = null WHERE k = 1 AND c = 1;
-- On LWW tables, a row that was never inserted disappears when all its columns are null.
SELECT * FROM t;
--siblings> 1 | 1 | null | x | 5
--siblings> 1 | 1 | null | made by update | null
--lww>
INSERT INTO t (k, c, v) VALUES (1, 2, 'a');
UPDATE t SET v = null WHERE k = 1 AND c = 2;
SELECT * FROM t;
--siblings> 1 | 1 | null | x | 5
--siblings> 1 | 1 | null | made by update | null
--siblings> 1 | 2 | null | null | null
--siblings> 1 | 2 | null | a | null
--lww> 1 | 2 | null | null | null
UPDATE t SET v = 'many' WHERE k IN (1, 2) AND c IN (3, 4);
UPDATE t SET w = 1 WHERE (k, c) = (1, 3);
--! 2200 Multi-column relations can only be applied to clustering columns but was applied to: k
UPDATE t SET w = 1 WHERE k = 1 AND (c) = (3);
UPDATE t USING TTL 100000 SET w = 2 WHERE k = 2 AND c = 3;
UPDATE t USING TIMESTAMP 5 AND TTL 0 SET v = 'too old' WHERE k = 2 AND c = 3;
--siblings! 2200 USING TIMESTAMP is not allowed on update.t: timestamps order writes only in a table WITH conflict =
--merge! 2200 USING TIMESTAMP is not allowed on update.t: timestamps order writes only in a table WITH conflict =
SELECT k, c, v, w FROM t;
--siblings> 1 | 1 | x | 5
--siblings> 1 | 1 | made by update | null
--siblings> 1 | 2 | null | null
--siblings> 1 | 2 | a | null
--siblings> 1 | 3 | many | 1
--siblings> 1 | 3 | many | null
--siblings> 1 | 4 | many | null
--siblings> 2 | 3 | many | 2
--siblings> 2 | 3 | many | null
--siblings> 2 | 4 | many | null
--lww> 1 | 2 | null | null
--lww> 1 | 3 | many | 1
--lww> 1 | 4 | many | null
--lww> 2 | 3 | many | 2
--lww> 2 | 4 | many | null
UPDATE t SET v = 'x' WHERE k = 1;
--! 2200 Some clustering keys are missing: c
UPDATE t SET v = 'x' WHERE c = 1;
--! 2200 Some partition key parts are missing: k
UPDATE t SET v = 'x' WHERE k = 1 AND c > 1;
--! 2200 Slice restrictions are not supported on the clustering columns in UPDATE statements. Some clustering
UPDATE t SET v = 'x' WHERE k = 1 AND c = 1 AND w = 1;
--! 2200 Non PRIMARY KEY columns found in where clause: w
UPDATE t SET c = 5 WHERE k = 1 AND c = 1;
--! 2200 PRIMARY KEY part c found in SET part
UPDATE t SET k = 5 WHERE k = 1 AND c = 1;
--! 2200 PRIMARY KEY part k found in SET part
UPDATE t SET nothing = 5 WHERE k = 1 AND c = 1;
--! 2200 Undefined column name nothing in table update.t
UPDATE t SET v = 'a', v = 'b' WHERE k = 1 AND c = 1;
--! 2200 Multiple definitions found for column v
UPDATE t SET w = w + 1 WHERE k = 1 AND c = 1;
--! 2200 Invalid operation (w = w + …) for column w of type int
UPDATE t SET v = w WHERE k = 1 AND c = 1;
--! 2000 line 1:18: expected a value, found `w`
UPDATE t SET v = 'x';
--! 2000 line 1:21: expected WHERE, found `;`
UPDATE t SET v = 'x' WHERE k = 1 AND c = null;
--! 2200 Invalid null value for c
UPDATE t SET v = 'x' WHERE k = 1 AND k = 2 AND c = 1;
--! 2200 k cannot be restricted by more than one relation if it includes an Equal, nor twice from the same si
UPDATE t SET v = 'x' WHERE k = 1 AND c = 1 ALLOW FILTERING;
--! 2000 line 1:44: expected the end of the statement, found `ALLOW`
UPDATE t SET v = 'x' WHERE k = 1 OR k = 2;
--! 2000 line 1:34: expected the end of the statement, found `OR`
UPDATE nowhere SET v = 'x' WHERE k = 1;
--! 2200 unconfigured table nowhere: table nowhere does not exist
UPDATE t SET WHERE k = 1 AND c = 1;
--! 2000 line 1:14: expected a column, found `WHERE`
SELECT count(*) FROM t;
--siblings> 6
--lww> 5
