-- A statement that is repeated with its key counts once.
CREATE TABLE t (k int, c int, n counter, total counter STATIC, v text, PRIMARY KEY (k, c));
SELECT idempotency_key() FROM t WHERE k = 1;
--@ first
UPDATE t USING IDEMPOTENCY KEY $first SET n = n + 1 WHERE k = 1 AND c = 1;
UPDATE t USING IDEMPOTENCY KEY $first SET n = n + 1 WHERE k = 1 AND c = 1 RETURNING n;
--> 1
SELECT idempotency_key() FROM t WHERE k = 1;
--@ second
UPDATE t USING IDEMPOTENCY KEY $second SET n += 10, total += 10 WHERE k = 1 AND c IN (1, 2);
UPDATE t USING IDEMPOTENCY KEY $second SET n += 10, total += 10 WHERE k = 1 AND c IN (1, 2);
SELECT c, n, total FROM t;
--> 1 | 11 | 20
--> 2 | 10 | 20

-- A repeat does not bring back a deleted increment.
DELETE FROM t WHERE k = 1;
UPDATE t USING IDEMPOTENCY KEY $first SET n = n + 1 WHERE k = 1 AND c = 1;
SELECT n FROM t;
-->

-- A key belongs to one statement on one CQL partition of one table.
CREATE TABLE other (k int PRIMARY KEY, n counter);
CREATE TABLE plain (k int PRIMARY KEY, v text) WITH conflict = 'merge';
UPDATE t USING IDEMPOTENCY KEY $first SET n = n + 2 WHERE k = 1 AND c = 1;
--! 2200 the idempotency key was used for another statement
UPDATE t USING IDEMPOTENCY KEY $first SET n = n + 1 WHERE k = 2 AND c = 1;
--! 2200 idempotency key not accepted
UPDATE other USING IDEMPOTENCY KEY $first SET n = n + 1 WHERE k = 1;
--! 2200 idempotency key not accepted

-- Other refusals.
SELECT idempotency_key() FROM t WHERE k = 1;
--@ unused
UPDATE t USING IDEMPOTENCY KEY 0x00 SET n = n + 1 WHERE k = 1 AND c = 1;
--! 2200 idempotency key not accepted
UPDATE t USING IDEMPOTENCY KEY null SET n = n + 1 WHERE k = 1 AND c = 1;
--! 2000 expected a blob or a bind marker, found `null`
UPDATE t USING IDEMPOTENCY KEY $unused SET v = 'x' WHERE k = 1 AND c = 1;
--! 2200 USING IDEMPOTENCY KEY is only allowed in an UPDATE that increments a counter
UPDATE t USING IDEMPOTENCY KEY $unused SET n = n + 1 WHERE k IN (1, 2) AND c = 1;
--! 2200 idempotency key not accepted
UPDATE plain USING IDEMPOTENCY KEY $unused SET v = 'x' WHERE k = 1;
--! 2200 USING IDEMPOTENCY KEY is only allowed in an UPDATE that increments a counter
DELETE FROM t USING IDEMPOTENCY KEY $unused WHERE k = 1 AND c = 1;
--! 2200 USING IDEMPOTENCY KEY is only allowed in an UPDATE that increments a counter
INSERT INTO t (k, c) VALUES (1, 1) USING IDEMPOTENCY KEY $unused;
--! 2200 USING IDEMPOTENCY KEY is only allowed in an UPDATE that increments a counter
BEGIN COUNTER BATCH
    UPDATE t USING IDEMPOTENCY KEY $unused SET n = n + 1 WHERE k = 1 AND c = 1
APPLY BATCH;
--! 2200 USING IDEMPOTENCY KEY is not allowed in a BATCH
SELECT idempotency_key() FROM t;
--! 2200 idempotency_key() must be the only selection
SELECT idempotency_key() FROM t WHERE k IN (1, 2);
--! 2200 idempotency_key() must be the only selection
SELECT idempotency_key(), n FROM t WHERE k = 1;
--! 2200 idempotency_key() must be the only selection
SELECT idempotency_key() FROM plain WHERE k = 1;
--! 2200 idempotency_key() must be the only selection
SELECT n FROM t;
-->
SELECT n FROM other;
-->
