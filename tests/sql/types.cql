-- Every type, written as a literal and as null, and read back.
CREATE TABLE t (id int PRIMARY KEY, big bigint, name text, raw blob, flag boolean,
    uid uuid, at timestamp, tags set<text>);
INSERT INTO t (id, big, name, raw, flag, uid, at, tags)
    VALUES (1, -9223372036854775808, 'it''s', 0xCAFE, true,
    550e8400-e29b-41d4-a716-446655440000, 981173106789, {'b', 'a', 'b'});
SELECT id, big, name, raw, flag, uid, at, tags FROM t WHERE id = 1;
--> 1 | -9223372036854775808 | it's | 0xcafe | true | 550e8400-e29b-41d4-a716-446655440000 | 981173106789 | {a, b}

INSERT INTO t (id) VALUES (2);
SELECT * FROM t WHERE id = 2;
--> 2 | null | null | null | null | null | null | null

INSERT INTO t (id, name, raw, tags) VALUES (3, '', 0x, {});
SELECT name, raw, tags FROM t WHERE id = 3;
-->  | 0x | null

-- A statement can omit columns, and can list them in any order.
INSERT INTO t (name, id) VALUES ($$it's$$, 4);
SELECT name, id, name FROM t WHERE id = 4;
--> it's | 4 | it's

-- Names fold to lower case unless they are quoted.
CREATE TABLE "Names" ("Key" int PRIMARY KEY, Value text);
INSERT INTO "Names" ("Key", VALUE) VALUES (1, 'x');
SELECT "Key", value FROM "Names" WHERE "Key" = 1;
--> 1 | x
SELECT key FROM "Names" WHERE "Key" = 1;
--! 2200 key

-- A time as text, in milliseconds since 1970.
INSERT INTO t (id, at) VALUES (5, '2001-02-03T04:05:06.789Z');
SELECT at FROM t WHERE id = 5;
--> 981173106789

INSERT INTO t (id, big) VALUES (6, 'six');
--! 2200 big
INSERT INTO t (id, uid) VALUES (6, 'no uuid');
--! 2200 uid
INSERT INTO t (id, tags) VALUES (6, {1, 2});
--! 2200 tags
