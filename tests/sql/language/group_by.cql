-- GROUP BY aggregates the rows that share a prefix of the primary key.
CREATE TABLE sales (shop text, day date, hour int, amount int, what text, PRIMARY KEY (shop, day, hour));
INSERT INTO sales (shop, day, hour, amount, what) VALUES ('north', '2024-01-01', 9, 10, 'tea');
INSERT INTO sales (shop, day, hour, amount, what) VALUES ('north', '2024-01-01', 10, 20, 'milk');
INSERT INTO sales (shop, day, hour, amount, what) VALUES ('north', '2024-01-02', 9, 5, 'tea');
INSERT INTO sales (shop, day, hour, amount) VALUES ('south', '2024-01-01', 9, 7);
INSERT INTO sales (shop, day, hour) VALUES ('south', '2024-01-05', 9);
SELECT shop, sum(amount), count(*) FROM sales GROUP BY shop;
--> north | 35 | 3
--> south | 7 | 2
SELECT shop, day, max(amount), min(hour), count(amount) FROM sales GROUP BY shop, day;
--> north | 2024-01-01 | 20 | 9 | 2
--> north | 2024-01-02 | 5 | 9 | 1
--> south | 2024-01-01 | 7 | 9 | 1
--> south | 2024-01-05 | null | 9 | 0
SELECT shop, day, hour, amount FROM sales GROUP BY shop, day;
--> north | 2024-01-01 | 9 | 10
--> north | 2024-01-02 | 9 | 5
--> south | 2024-01-01 | 9 | 7
--> south | 2024-01-05 | 9 | null
SELECT day, avg(amount) FROM sales WHERE shop = 'north' GROUP BY day;
--> 2024-01-01 | 15
--> 2024-01-02 | 5
SELECT day, sum(amount) FROM sales WHERE shop = 'north' GROUP BY shop, day ORDER BY day DESC;
--> 2024-01-02 | 5
--> 2024-01-01 | 30
SELECT shop, sum(amount) FROM sales GROUP BY shop LIMIT 1;
--> north | 35
SELECT shop, day, sum(amount) FROM sales GROUP BY shop, day PER PARTITION LIMIT 1;
--> north | 2024-01-01 | 30
--> south | 2024-01-01 | 7
SELECT shop, floor(day, 7d), sum(amount) FROM sales GROUP BY shop, floor(day, 7d);
--> north | 2023-12-28 | 35
--> south | 2023-12-28 | 7
--> south | 2024-01-04 | 0
SELECT shop, day, hour, count(*) FROM sales GROUP BY shop, day, hour;
--> north | 2024-01-01 | 9 | 1
--> north | 2024-01-01 | 10 | 1
--> north | 2024-01-02 | 9 | 1
--> south | 2024-01-01 | 9 | 1
--> south | 2024-01-05 | 9 | 1
SELECT count(*) FROM sales WHERE shop = 'west' GROUP BY shop;
-->
SELECT shop FROM sales GROUP BY day;
--! 2200 Group by currently only support groups of columns following their declared order in the PRIMARY KEY
SELECT shop FROM sales GROUP BY shop, hour;
--! 2200 Group by currently only support groups of columns following their declared order in the PRIMARY KEY
SELECT shop FROM sales GROUP BY day, shop;
--! 2200 Group by currently only support groups of columns following their declared order in the PRIMARY KEY
SELECT shop FROM sales GROUP BY amount;
--! 2200 Group by is currently only supported on the columns of the PRIMARY KEY, got amount
SELECT shop FROM sales GROUP BY nothing;
--! 2200 Undefined column name nothing in table group_by.sales
SELECT shop FROM sales GROUP BY;
--! 2000 line 1:32: expected a column, a function or a value, found `;`
SELECT DISTINCT shop, count(*) FROM sales GROUP BY shop;
--> north | 1
--> south | 1
