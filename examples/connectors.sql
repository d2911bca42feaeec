-- Five systems in one pipeline. `make demo-connectors` starts them all, each on a free port.
--
-- A shop keeps its orders in PostgreSQL. Payments come over RabbitMQ, and exchange rates from an API. Sensors in its
-- cold rooms send over MQTT. The results go back to PostgreSQL, and to Redis.

CREATE CONNECTION shop WITH (connector = 'postgres', host = '127.0.0.1', port = 5432, database = 'dataprism', user = 'dataprism');
CREATE CONNECTION payments WITH (connector = 'amqp', host = '127.0.0.1', port = 5672);
CREATE CONNECTION sensors WITH (connector = 'mqtt', host = '127.0.0.1', port = 1883);
CREATE CONNECTION cache WITH (connector = 'redis', host = '127.0.0.1', port = 6379);

-- Without columns, a source has those of the database's table.
CREATE SOURCE orders WITH (connection = 'shop', table = 'public.orders');

CREATE SOURCE paid (order_id bigint, amount numeric(10,2), currency text)
WITH (connection = 'payments', queue = 'payments', id_header = 'message_id');

CREATE SOURCE readings (id bigint, store text, celsius real)
WITH (connection = 'sensors', topics = 'cold/#', id_field = 'id');

CREATE SOURCE rates (currency text PRIMARY KEY, euros numeric)
WITH (connector = 'api', url = 'http://127.0.0.1:8080/rates', records = 'rates', mode = 'state', interval = '1 second');

CREATE MATERIALIZED VIEW revenue AS
SELECT orders.store, count(*) AS payments, sum(paid.amount * rates.euros)::numeric(14,2) AS euros
FROM paid JOIN orders ON orders.id = paid.order_id JOIN rates USING (currency)
WHERE NOT orders.cancelled
GROUP BY orders.store;

CREATE MATERIALIZED VIEW cold_rooms AS
SELECT store, count(*) AS readings, max(celsius) AS warmest FROM readings GROUP BY store;

CREATE SINK revenue_out FROM revenue WITH (connection = 'shop', table = 'public.revenue');
CREATE SINK cold_out FROM cold_rooms WITH (connection = 'cache', prefix = 'cold:', type = 'hash');
