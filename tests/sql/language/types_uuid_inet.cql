-- Values of the types uuid, timeuuid and inet.
CREATE TABLE u (k int PRIMARY KEY, u uuid, t timeuuid, a inet);
INSERT INTO u (k, u, t) VALUES (1, 550e8400-e29b-41d4-a716-446655440000, 50554d6e-29bb-11e5-b345-feff819cdc9f);
INSERT INTO u (k, u) VALUES (2, 550E8400-E29B-41D4-A716-446655440000);
INSERT INTO u (k, u) VALUES (3, 50554d6e-29bb-11e5-b345-feff819cdc9f);
INSERT INTO u (k, a) VALUES (4, '192.168.0.1');
INSERT INTO u (k, a) VALUES (5, '2001:db8::1');
INSERT INTO u (k, a) VALUES (6, '::');
INSERT INTO u (k, a) VALUES (7, '::ffff:10.1.2.3');
INSERT INTO u (k, a) VALUES (8, '2001:0DB8:0000:0000:0000:0000:0000:00FF');
SELECT * FROM u;
--> 5 | 2001:db8::1 | null | null
--> 1 | null | 50554d6e-29bb-11e5-b345-feff819cdc9f | 550e8400-e29b-41d4-a716-446655440000
--> 8 | 2001:db8::ff | null | null
--> 2 | null | null | 550e8400-e29b-41d4-a716-446655440000
--> 4 | 192.168.0.1 | null | null
--> 7 | 10.1.2.3 | null | null
--> 6 | :: | null | null
--> 3 | null | null | 50554d6e-29bb-11e5-b345-feff819cdc9f
-- Not a version 1 uuid
INSERT INTO u (k, t) VALUES (9, 550e8400-e29b-41d4-a716-446655440000);
--! 2200 Invalid value for t: '550e8400-e29b-41d4-a716-446655440000' is not a timeuuid
INSERT INTO u (k, u) VALUES (10, '550e8400-e29b-41d4-a716-446655440000');
--! 2200 Invalid STRING constant (550e8400-e29b-41d4-a716-446655440000) for "u" of type uuid: a text is not a
INSERT INTO u (k, u) VALUES (11, 550e8400e29b41d4a716446655440000);
--! 2000 line 1:34: expected a number or a duration, found `550e8400e29b41d4a716446655440000`
INSERT INTO u (k, u) VALUES (11, 550e8400-e29b-41d4-a716);
--! 2000 line 1:43: expected a value, found `e29b`
INSERT INTO u (k, a) VALUES (12, '300.1.1.1');
--! 2200 Invalid value for a: '300.1.1.1' is not an inet
INSERT INTO u (k, a) VALUES (12, 127.0.0.1);
--! 2000 line 1:39: expected `,` or `)`, found `.0`
INSERT INTO u (k, a) VALUES (12, '');
INSERT INTO u (k, a) VALUES (12, '1.2.3');
--! 2200 Invalid value for a: '1.2.3' is not an inet
SELECT k, u, a FROM u WHERE k IN (10, 11, 12);
--> 12 | null | ''
-- A timeuuid sorts by its time first, not by its bytes.
CREATE TABLE events (k int, t timeuuid, PRIMARY KEY (k, t));
INSERT INTO events (k, t) VALUES (1, ffffffff-29bb-11e5-b345-feff819cdc9f);
INSERT INTO events (k, t) VALUES (1, 00000000-29bc-11e5-b345-feff819cdc9f);
INSERT INTO events (k, t) VALUES (1, 00000000-29bc-11e5-8080-808080808080);
SELECT t FROM events WHERE k = 1;
--> ffffffff-29bb-11e5-b345-feff819cdc9f
--> 00000000-29bc-11e5-8080-808080808080
--> 00000000-29bc-11e5-b345-feff819cdc9f
CREATE TABLE ids (k int, u uuid, a inet, PRIMARY KEY (k, u, a));
INSERT INTO ids (k, u, a) VALUES (1, ffffffff-29bb-11e5-b345-feff819cdc9f, '10.0.0.2');
INSERT INTO ids (k, u, a) VALUES (1, 00000000-29bc-41e5-b345-feff819cdc9f, '9.0.0.1');
INSERT INTO ids (k, u, a) VALUES (1, 00000000-29bc-41e5-b345-feff819cdc9f, '10.0.0.1');
INSERT INTO ids (k, u, a) VALUES (1, 00000000-29bc-41e5-b345-feff819cdc9f, '::1');
SELECT u, a FROM ids WHERE k = 1;
--> ffffffff-29bb-11e5-b345-feff819cdc9f | 10.0.0.2
--> 00000000-29bc-41e5-b345-feff819cdc9f | ::1
--> 00000000-29bc-41e5-b345-feff819cdc9f | 9.0.0.1
--> 00000000-29bc-41e5-b345-feff819cdc9f | 10.0.0.1
