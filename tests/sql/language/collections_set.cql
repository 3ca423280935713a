-- Sets: elements are unique, and are sorted in the order of their type.
CREATE TABLE s (k int PRIMARY KEY, s set<text>, i set<int>, f frozen<set<int>>);
INSERT INTO s (k, s, i, f) VALUES (1, {'pear', 'apple', 'fig', 'apple'}, {10, -1, 9}, {3, 1, 2, 1});
SELECT * FROM s WHERE k = 1;
--> 1 | {1, 2, 3} | {-1, 9, 10} | {apple, fig, pear}
UPDATE s SET s = s + {'date'}, i = i - {9} WHERE k = 1;
UPDATE s SET s = s - {'pear', 'never there'} WHERE k = 1;
SELECT s, i FROM s WHERE k = 1;
--siblings> {apple, date, fig} | {-1, 10}
--siblings> {apple, date, fig, pear} | {-1, 10}
--siblings> {apple, fig, pear} | {-1, 9, 10}
--lww> {apple, date, fig} | {-1, 10}
DELETE s['fig'] FROM s WHERE k = 1;
UPDATE s SET s += {'grape'}, i -= {10} WHERE k = 1;
SELECT s, i FROM s WHERE k = 1;
--siblings> {apple, date, grape} | {-1}
--siblings> {apple, date} | {-1, 10}
--siblings> {apple, date, fig} | {-1, 10}
--siblings> {apple, date, fig, pear} | {-1, 10}
--siblings> {apple, fig, pear} | {-1, 9, 10}
--lww> {apple, date, grape} | {-1}
SELECT s['grape'], s['fig'], s['a'..'c'], f[1], f[2..] FROM s WHERE k = 1;
--siblings> grape | null | {apple} | 1 | {2, 3}
--siblings> null | null | {apple} | 1 | {2, 3}
--siblings> null | fig | {apple} | 1 | {2, 3}
--siblings> null | fig | {apple} | 1 | {2, 3}
--siblings> null | fig | {apple} | 1 | {2, 3}
--lww> grape | null | {apple} | 1 | {2, 3}
INSERT INTO s (k, s, f) VALUES (2, {}, {});
SELECT s, f FROM s WHERE k = 2;
--> null | {}
UPDATE s SET s = {} WHERE k = 1;
SELECT s FROM s WHERE k = 1;
--siblings> null
--siblings> {apple, date, grape}
--siblings> {apple, date}
--siblings> {apple, date, fig}
--siblings> {apple, date, fig, pear}
--siblings> {apple, fig, pear}
--lww> null
UPDATE s SET s['x'] = 'y' WHERE k = 1;
--! 2200 Invalid operation (s[…] = …) for column s of type set<text>
UPDATE s SET s = {'x'} + s WHERE k = 1;
--! 2200 Invalid operation (s = … + s) for column s of type set<text>
INSERT INTO s (k, s) VALUES (3, ['a']);
--! 2200 Invalid value for s: a list is not a set<text>; write {a, b}
INSERT INTO s (k, s) VALUES (3, {'a': 'b'});
--! 2200 Invalid value for s: a map is not a set<text>; write {a, b}
INSERT INTO s (k, s) VALUES (3, {'a', null});
--! 2200 Invalid null value for value(s)
INSERT INTO s (k, s) VALUES (3, {'a', 1});
--! 2200 Invalid INTEGER constant (1) for "value(s)" of type text: an integer is not a text
UPDATE s SET f = f + {4} WHERE k = 1;
--! 2200 Invalid operation (f = f + …) for column f of type frozen<set<int>>
DELETE f[1] FROM s WHERE k = 1;
--! 2200 Invalid operation (DELETE f[…]) for column f of type frozen<set<int>>
UPDATE s SET s = s + null WHERE k = 1;
SELECT s FROM s WHERE k = 3;
-->
