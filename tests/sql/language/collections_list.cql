-- Lists: elements have indexes, and can be appended or prepended.
CREATE TABLE l (k int PRIMARY KEY, l list<int>, t list<text>, f frozen<list<int>>);
INSERT INTO l (k, l, t, f) VALUES (1, [3, 1, 2, 1], ['b', 'a', ''], [3, 1, 2]);
UPDATE l SET l = l + [9, 8] WHERE k = 1;
UPDATE l SET l = [7, 6] + l WHERE k = 1;
UPDATE l SET l = l - [1, 100] WHERE k = 1;
SELECT l FROM l WHERE k = 1;
--siblings> [7, 6, 3, 2, 9, 8]
--siblings> [7, 6, 3, 1, 2, 1, 9, 8]
--siblings> [3, 1, 2, 1, 9, 8]
--siblings> [3, 1, 2, 1]
--lww> [7, 6, 3, 2, 9, 8]
UPDATE l SET l[0] = 70, t[2] = 'last' WHERE k = 1;
DELETE l[1] FROM l WHERE k = 1;
SELECT l, t FROM l WHERE k = 1;
--siblings> [70, 3, 2, 9, 8] | [b, a, last]
--siblings> [70, 6, 3, 2, 9, 8] | [b, a, last]
--siblings> [7, 6, 3, 2, 9, 8] | [b, a, ]
--siblings> [7, 6, 3, 1, 2, 1, 9, 8] | [b, a, ]
--siblings> [3, 1, 2, 1, 9, 8] | [b, a, ]
--siblings> [3, 1, 2, 1] | [b, a, ]
--lww> [70, 3, 2, 9, 8] | [b, a, last]
UPDATE l SET l += [5], t -= ['a'] WHERE k = 1;
SELECT * FROM l;
--siblings> 1 | [3, 1, 2] | [70, 3, 2, 9, 8, 5] | [b, last]
--siblings> 1 | [3, 1, 2] | [70, 3, 2, 9, 8] | [b, a, last]
--siblings> 1 | [3, 1, 2] | [70, 6, 3, 2, 9, 8] | [b, a, last]
--siblings> 1 | [3, 1, 2] | [7, 6, 3, 2, 9, 8] | [b, a, ]
--siblings> 1 | [3, 1, 2] | [7, 6, 3, 1, 2, 1, 9, 8] | [b, a, ]
--siblings> 1 | [3, 1, 2] | [3, 1, 2, 1, 9, 8] | [b, a, ]
--siblings> 1 | [3, 1, 2] | [3, 1, 2, 1] | [b, a, ]
--lww> 1 | [3, 1, 2] | [70, 3, 2, 9, 8, 5] | [b, last]
-- An empty list is null unless it is frozen.
INSERT INTO l (k, l, f) VALUES (2, [], []);
SELECT l, f FROM l WHERE k = 2;
--> null | []
UPDATE l SET l = null WHERE k = 1;
SELECT l FROM l WHERE k = 1;
--siblings> null
--siblings> [70, 3, 2, 9, 8, 5]
--siblings> [70, 3, 2, 9, 8]
--siblings> [70, 6, 3, 2, 9, 8]
--siblings> [7, 6, 3, 2, 9, 8]
--siblings> [7, 6, 3, 1, 2, 1, 9, 8]
--siblings> [3, 1, 2, 1, 9, 8]
--siblings> [3, 1, 2, 1]
--lww> null
UPDATE l SET l[0] = 1 WHERE k = 1;
--! 2200 List index 0 out of bound, list has size 0
UPDATE l SET t[9] = 'x' WHERE k = 1;
--! 2200 List index 9 out of bound, list has size 2
UPDATE l SET t[-1] = 'x' WHERE k = 1;
--! 2200 List index -1 out of bound, list has size 2
DELETE t[9] FROM l WHERE k = 1;
--! 2200 List index 9 out of bound, list has size 2
UPDATE l SET f = f + [4] WHERE k = 1;
--! 2200 Invalid operation (f = f + …) for column f of type frozen<list<int>>
UPDATE l SET f[0] = 4 WHERE k = 1;
--! 2200 Invalid operation (f[…] = …) for column f of type frozen<list<int>>
UPDATE l SET f = [4] WHERE k = 1;
INSERT INTO l (k, l) VALUES (3, [1, 'two']);
--! 2200 Invalid STRING constant (two) for "value(l)" of type int: a text is not an int
INSERT INTO l (k, l) VALUES (3, [1, null]);
--! 2200 Invalid null value for value(l)
INSERT INTO l (k, l) VALUES (3, {1, 2});
--! 2200 Invalid value for l: a set is not a list<int>; write [a, b]
INSERT INTO l (k, l) VALUES (3, 1);
--! 2200 Invalid INTEGER constant (1) for "l" of type list<int>: an integer is not a list<int>; write [a, b]
INSERT INTO l (k, l) VALUES (3, (1, 2));
--! 2200 Invalid value for l: a tuple is not a list<int>; write [a, b]
UPDATE l SET l = l + 1 WHERE k = 1;
--! 2200 Invalid INTEGER constant (1) for "l" of type list<int>: an integer is not a list<int>; write [a, b]
UPDATE l SET l = t + [1] WHERE k = 1;
--! 2000 line 1:18: expected `l`, the column that is set, found `t`
SELECT l[0], t[0] FROM l WHERE k = 1;
--siblings> null | b
--siblings> null | b
--siblings> 70 | b
--siblings> 70 | b
--siblings> 70 | b
--siblings> 7 | b
--siblings> 7 | b
--siblings> 3 | b
--siblings> 3 | b
--lww> null | b
