CREATE TABLE payments (card text, ts timestamptz, amount double precision) WITH (event_time = 'ts', lateness = '5 seconds');

CREATE MATERIALIZED VIEW alerts AS SELECT * FROM fraud(payments PARTITION BY card, ts, amount);

CREATE TABLE frames (frame bytea);

CREATE MATERIALIZED VIEW weather AS SELECT r.* FROM frames, readings(frame) r;
