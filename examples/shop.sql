-- A small shop. Its test cases are in shop.test: dataprism test examples

CREATE TABLE customers (id bigint PRIMARY KEY, name text NOT NULL, region text);

CREATE TABLE orders (id bigint NOT NULL, customer bigint, amount numeric(10, 2), placed timestamptz)
WITH (event_time = 'placed', lateness = '1 minute');

CREATE MATERIALIZED VIEW revenue AS
SELECT c.region, count(*) AS orders, sum(o.amount) AS total
FROM orders o JOIN customers c ON c.id = o.customer
GROUP BY c.region;

CREATE MATERIALIZED VIEW last_hour AS
SELECT id, amount FROM orders WHERE placed > now() - INTERVAL '1 hour';
