-- What the manual of d059294 says in words, beyond that of e9ccacb: `interface` runs these statements in order.
-- A line `-- {…}` below a statement is a row of its answer. `-- refused: TEXT` above one says that its error has this text.
-- Statements on one line are one request.

-- Defaults, transactions and sessions
CREATE TABLE parts (id integer PRIMARY KEY, parent integer, price numeric DEFAULT 5, placed timestamp DEFAULT now()) WITH (partitions = 1, retention = '7 days');
CREATE MATERIALIZED VIEW prices AS SELECT id, price FROM parts;
BEGIN; INSERT INTO parts (id) VALUES (1); INSERT INTO parts (id, parent, price) VALUES (2, 1, 20), (3, 2, NULL); COMMIT;
BEGIN; INSERT INTO parts (id) VALUES (9); ROLLBACK;
BEGIN ISOLATION LEVEL READ COMMITTED; CREATE TABLE one (id integer); CREATE MATERIALIZED VIEW IF NOT EXISTS two AS SELECT id FROM one; COMMIT;
BEGIN; DROP MATERIALIZED VIEW two; DROP TABLE one; COMMIT;
-- refused: 42P01
SELECT * FROM two;
SELECT id, price, placed IS NOT NULL AS dated FROM parts ORDER BY id;
-- {"id":1,"price":5,"dated":true}
-- {"id":2,"price":20,"dated":true}
-- {"id":3,"price":null,"dated":true}
PREPARE price_of AS SELECT price FROM prices WHERE id = $1; EXECUTE price_of(2);
-- {"price":20}
PREPARE a AS SELECT 1; DEALLOCATE a; PREPARE a AS SELECT 2; DEALLOCATE ALL;
SET statement_timeout = '1500ms'; SHOW statement_timeout;
-- {"statement_timeout":"1500ms"}
SET statement_timeout = 5000; RESET statement_timeout; RESET ALL;
-- refused: 42P01
ALTER MATERIALIZED VIEW missing RESUME;

-- Sinks
CREATE SINK price_files FROM prices WITH (connector = 'file', path = '{folder}', format = 'csv', interval = '1 minute');
CREATE SINK IF NOT EXISTS price_files FROM prices WITH (connector = 'file', path = '{folder}', format = 'csv', interval = '1 minute');
DROP SINK price_files;

-- Recursion
WITH RECURSIVE up (n) AS (SELECT 1 AS start UNION SELECT n + 1 AS step FROM up WHERE n < 4) SELECT array_agg(n ORDER BY n) AS a FROM up;
-- {"a":[1,2,3,4]}
CREATE MATERIALIZED VIEW levels AS WITH RECURSIVE tree AS (
    SELECT id, 1 AS level FROM parts WHERE parent IS NULL
    UNION ALL
    SELECT p.id, level + 1 FROM tree t JOIN parts p ON p.parent = t.id WHERE level < 20
) SELECT * FROM tree;
SELECT max(level) AS deepest FROM levels;
-- {"deepest":3}

-- Joins on any condition
CREATE TABLE bands (name text, low numeric, high numeric, ends timestamp);
INSERT INTO bands VALUES ('cheap', 0, 10, NULL), ('dear', 10, 100, '2000-01-01');
CREATE MATERIALIZED VIEW banded AS SELECT id, name FROM parts LEFT JOIN bands ON price BETWEEN low AND high AND (placed < ends OR ends IS NULL);
SELECT * FROM banded ORDER BY id;
-- {"id":1,"name":"cheap"}
-- {"id":2,"name":null}
-- {"id":3,"name":null}
SELECT id, name FROM parts JOIN bands ON numrange(low, high) @> price ORDER BY id;
-- {"id":1,"name":"cheap"}
-- {"id":2,"name":"dear"}
SELECT count(*) AS n FROM parts a JOIN parts b ON a.id = b.parent OR a.parent = b.id;
-- {"n":4}
SELECT count(*) AS n FROM (SELECT 1 FROM parts);
-- {"n":3}

-- Functions in FROM, whole rows, aggregates and the clock
SELECT day FROM orders o, date_trunc('day', o.ts) AS day LIMIT 1;
-- {"day":"2026-01-01 00:00:00"}
SELECT (jsonb_each('{"k": 1}')).key;
-- {"key":"k"}
SELECT (jsonb_each('{"k": 1}')).*;
-- {"key":"k","value":1}
SELECT to_json(t) AS a, row_to_json(t) AS b FROM (VALUES (1)) t (n);
-- {"a":{"n":1},"b":{"n":1}}
SELECT json_agg(x) AS a, approx_percentile(x, 0.9) AS b, (array_agg(x ORDER BY x DESC))[1] AS c, max(bytea '\x01') AS d FROM (VALUES (1), (2)) t (x);
-- {"a":[1, 2],"b":2,"c":2,"d":"\\x01"}
CREATE MATERIALIZED VIEW this_week AS SELECT id FROM parts WHERE date_trunc('week', placed) = date_trunc('week', now());
CREATE MATERIALIZED VIEW this_month AS SELECT id FROM parts WHERE placed > now() - INTERVAL '1 month';
SELECT count(*) AS n FROM this_month;
-- {"n":3}

-- Types
SELECT int4range(1, 3) AS a, int8range '[1,2]' AS b, numrange(1.5, NULL) AS c, daterange '[2026-01-01,2026-01-02]' AS d, tsrange 'empty' AS e, tstzrange '(,)' AS f;
-- {"a":"[1,3)","b":"[1,3)","c":"[1.5,)","d":"[2026-01-01,2026-01-03)","e":"empty","f":"(,)"}
SELECT ARRAY[[1, 2], [3, 4]] AS a, ('[0:1]={7,8}'::integer[])::text AS b, 10::numeric ^ 40 + 1 AS c, json '{"b":1,  "a":2}' ->> 'a' AS d;
-- {"a":[[1,2],[3,4]],"b":"[0:1]={7,8}","c":10000000000000000000000000000000000000001.0000000000000000,"d":"2"}
