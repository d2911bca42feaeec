-- What the manual of 0f35608c says in words, beyond those of earlier releases: `interface` runs these statements in order.
-- A line `-- {…}` below a statement is a row of its answer. `-- refused: TEXT` above one says that its error has this text.
-- Statements on one line are one request.

-- Generated columns
CREATE TABLE parcels (id integer PRIMARY KEY, grams integer, kilos integer GENERATED ALWAYS AS (grams / 1000) STORED);
INSERT INTO parcels (id, grams) VALUES (1, 2500), (2, 900);
SELECT id, kilos FROM parcels ORDER BY id;
-- {"id":1,"kilos":2}
-- {"id":2,"kilos":0}

-- Looking a row up when an event arrives
CREATE TABLE scans (parcel integer, at timestamp, sent timestamp) WITH (event_time = 'at', lateness = '1 minute', partitions = 1);
CREATE MATERIALIZED VIEW weighed AS SELECT s.parcel, p.kilos FROM scans s JOIN parcels FOR SYSTEM_TIME AS OF s._append_time AS p ON p.id = s.parcel;
INSERT INTO scans VALUES (1, '2026-03-01 10:00:30', '2026-03-01 10:00');
UPDATE parcels SET grams = 7000 WHERE id = 1;
TABLE weighed;
-- {"parcel":1,"kilos":2}

-- A distance of two times, and running results
CREATE MATERIALIZED VIEW prompt WITH (partial = true) AS SELECT count(*) AS n FROM scans a JOIN scans b ON abs(extract(epoch FROM a.at - b.at)) < 60; TABLE prompt;
-- {"n":1}
