-- The empty value is a zero-length number, time, UUID or address. It is not null.
CREATE TYPE visit (n int, at timestamp);
CREATE TABLE e (k int PRIMARY KEY, i int, at timestamp, a inet, small smallint, l list<int>, s set<int>, m map<int, int>, one frozen<visit>, parts visit, many set<frozen<visit>>, v vector<int, 1>);
INSERT INTO e (k, i, at, a) VALUES (1, blobAsInt(0x), '', '');
INSERT INTO e (k, i, at) VALUES (2, 4, 7);
INSERT INTO e (k) VALUES (3);
SELECT intAsBlob(i), timestampAsBlob(at), inetAsBlob(a) FROM e WHERE k IN (1, 3);
--> 0x | 0x | 0x
--> null | null | null
SELECT JSON i, at, a FROM e WHERE k = 1;
--> {"i": "", "at": "", "a": ""}
INSERT INTO e (k, small) VALUES (4, blobAsSmallint(0x));
--! 2200 Invalid value for blob_as_smallint(): smallint takes 2 bytes, not 0
-- The empty value is counted and sorts first. It takes no part in calculations.
SELECT count(i), intAsBlob(min(i)), max(i), sum(i), avg(i) FROM e;
--> 2 | 0x | 4 | 4 | 4
SELECT i + 1, abs(i), CAST(i AS text), toDate(at), mask_default(i) FROM e WHERE k = 1;
--> null | null | null | null | 0
SELECT k FROM e WHERE i < -2147483648 ALLOW FILTERING;
--> 1
SELECT k FROM e WHERE at = '' ALLOW FILTERING;
--> 1
SELECT k FROM e WHERE at > '' ALLOW FILTERING;
--> 2
-- The empty value as a list element, a map value and a field.
INSERT INTO e (k, l, m, one, parts, many) VALUES (5, [1, blobAsInt(0x)], {1: blobAsInt(0x)}, {n: 1, at: ''}, {at: ''}, {{n: 1, at: ''}, {n: 2}});
SELECT JSON l, m, one, parts, many FROM e WHERE k = 5;
--> {"l": [1, ""], "m": {"1": ""}, "one": {"n": 1, "at": ""}, "parts": {"n": null, "at": ""}, "many": [{"n": 1, "at": ""}, {"n": 2, "at": null}]}
SELECT collection_count(l), collection_sum(l), collection_max(l), intAsBlob(m[1]), timestampAsBlob(parts.at) FROM e WHERE k = 5;
--> 2 | 1 | 1 | 0x | 0x
SELECT k FROM e WHERE l CONTAINS blobAsInt(0x) ALLOW FILTERING;
--> 5
SELECT k FROM e WHERE one = {n: 1, at: ''} ALLOW FILTERING;
--> 5
SELECT k FROM e WHERE many CONTAINS {n: 1} ALLOW FILTERING;
-->
INSERT INTO e JSON '{"k": 6, "i": "", "l": ["", 1]}';
SELECT JSON i, l FROM e WHERE k = 6;
--> {"i": "", "l": ["", 1]}
-- The empty value is refused in sorted positions, and as an index, key or token.
INSERT INTO e (k, s) VALUES (7, {blobAsInt(0x)});
--! 2200 Invalid value for s: an empty int cannot be a clustering value, a key of a map, or in a set or vecto
INSERT INTO e (k, m) VALUES (7, {blobAsInt(0x): 1});
--! 2200 Invalid value for m: an empty int cannot be a clustering value, a key of a map, or in a set or vecto
UPDATE e SET m[blobAsInt(0x)] = 1 WHERE k = 5;
--! 2200 Invalid null value for key(m)
UPDATE e SET l[blobAsInt(0x)] = 1 WHERE k = 5;
--! 2200 Invalid null value for idx(l)
INSERT INTO e (k, v) VALUES (7, [blobAsInt(0x)]);
--! 2200 Invalid value for v: an empty int cannot be a clustering value, a key of a map, or in a set or vecto
INSERT INTO e (k) VALUES (blobAsInt(0x));
--! 2200 Key may not be empty
SELECT k FROM e WHERE token(k) > blobAsBigint(0x);
--! 2200 Invalid null value for partition key token
-- The empty value in a composite partition key, and as a bound that sorts before all rows.
CREATE TABLE c (a int, b int, at timestamp, n int, PRIMARY KEY ((a, b), at, n)) WITH CLUSTERING ORDER BY (at DESC, n ASC);
INSERT INTO c (a, b, at, n) VALUES (1, blobAsInt(0x), 5, 1);
INSERT INTO c (a, b, at, n) VALUES (blobAsInt(0x), 1, 5, 2);
INSERT INTO c (a, b, at, n) VALUES (1, 1, -5, 3);
INSERT INTO c (a, b, at, n) VALUES (1, 1, 5, 4);
INSERT INTO c (a, b, at, n) VALUES (1, 1, '', 5);
--! 2200 Invalid value for at: an empty timestamp cannot be a clustering value, a key of a map, or in a set o
SELECT JSON a, b, n FROM c WHERE a IN (1, blobAsInt(0x)) AND b IN (1, blobAsInt(0x));
--> {"a": "", "b": 1, "n": 2}
--> {"a": 1, "b": "", "n": 1}
--> {"a": 1, "b": 1, "n": 4}
--> {"a": 1, "b": 1, "n": 3}
SELECT n FROM c WHERE a = 1 AND b = 1 AND at > '';
--> 4
--> 3
SELECT n FROM c WHERE a = 1 AND b = 1 AND at <= '';
-->
SELECT n FROM c WHERE a = 1 AND b = 1 AND (at, n) > (5, blobAsInt(0x));
--> 4
SELECT n FROM c WHERE a = 1 AND b = 1 AND (at, n) <= (5, blobAsInt(0x));
--> 3
DELETE FROM c WHERE a = 1 AND b = 1 AND at >= '' AND at < 0;
SELECT n FROM c WHERE a = 1 AND b = 1;
--> 4
