--
-- IoT devices: their metadata, their readings and their pending commands.
--

CREATE TYPE IF NOT EXISTS place (latitude decimal, longitude decimal);

-- The devices of a customer.
CREATE TABLE IF NOT EXISTS  devices (
    customer text,
    serial   ascii,
    plan     text STATIC,
    address  inet,
    place    frozen<place>,
    firmware tuple<int, int, int>,  -- (major, minor, patch)
    abilities set<text>,
    PRIMARY KEY ( customer, serial )
) WITH compaction = { 'class' :  'LeveledCompactionStrategy'  };

/* A month of what a device has reported; a reading fills one of the columns for values. */
CREATE TABLE IF NOT EXISTS readings (
    serial    ascii,
    partition int,      // year and month
    key       text,
    at        timestamp,
    number    double,
    switch    boolean,
    PRIMARY KEY (( serial, partition ), key, at))
WITH CLUSTERING ORDER BY ( key ASC, at DESC )
AND compression = { 'class' : 'DeflateCompressor', 'chunk_length_in_kb' : 64 }
AND default_time_to_live = 31536000;

-- Commands that wait until the device connects, for at most one day.
CREATE TABLE IF NOT EXISTS orders (
    serial ascii, n int, command text, not_before time, PRIMARY KEY (serial, n)
) WITH default_time_to_live = 86400 AND gc_grace_seconds = 0;

-- Version 2: readings can hold vibration spectra, and a column is renamed.
DROP TABLE IF EXISTS spectra;
ALTER TABLE readings ADD spectrum vector<float, 4>;
ALTER TABLE orders RENAME n TO position;

INSERT INTO devices JSON '{"customer": "mill", "serial": "P-17", "plan": "basic",
    "address": "10.1.0.17", "place": {"latitude": 52.52, "longitude": 13.405},
    "firmware": [2, 4, 1], "abilities": ["valve", "heat"]}';
INSERT INTO readings (serial, partition, key, at, number) VALUES ('P-17', 202405, 'heat', 10, 20.5);
INSERT INTO readings (serial, partition, key, at, number) VALUES ('P-17', 202405, 'heat', 20, 23.5);
INSERT INTO readings (serial, partition, key, at, spectrum)
    VALUES ('P-17', 202405, 'shake', 20, [0.5, 2, 0.25, 0]);
UPDATE orders USING TTL 3600 SET command = 'restart', not_before = '02:00:00'
    WHERE serial = 'P-17' AND position = 1;

SELECT serial, plan, address, place.latitude, firmware FROM devices
    WHERE customer = 'mill' AND abilities CONTAINS 'valve' ALLOW FILTERING;
--> P-17 | basic | 10.1.0.17 | 52.52 | (2, 4, 1)
SELECT key, at, number, spectrum FROM readings
    WHERE serial = 'P-17' AND partition = 202405 GROUP BY key;
--> heat | 20 | 23.5 | null
--> shake | 20 | null | [0.5, 2.0, 0.25, 0.0]
SELECT JSON position, command, not_before FROM orders WHERE serial = 'P-17';
--> {"position": 1, "command": "restart", "not_before": "02:00:00.000000000"}
