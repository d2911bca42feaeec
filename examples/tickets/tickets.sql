-- Support tickets get their sentiment from one model, and are searched by meaning with another. In this folder:
--
--   dataprism test
--   python3 -m venv .venv && .venv/bin/pip install -r requirements.txt
--   dataprism dev --python .venv
--   dataprism push tickets tickets.jsonl
--   dataprism tail angry_by_product
--   dataprism sql -c "WAIT FOR ANSWERS OF meanings"
--   dataprism sql -c "SELECT body FROM meanings ORDER BY meaning <=> embed('water is dripping out') LIMIT 3"
--
-- Then change the threshold. `dataprism release plan` says that the model gets 0 calls.

CREATE TABLE tickets (id bigint PRIMARY KEY, product text NOT NULL, body text NOT NULL);

CREATE FUNCTION anger(body text) RETURNS double precision RECORDED WITH (batch = 16);

CREATE MATERIALIZED VIEW moods AS
SELECT id, product, anger(body) > 0.5 AS is_angry FROM tickets;

CREATE MATERIALIZED VIEW angry_by_product AS
SELECT product, count(*) FILTER (WHERE is_angry) AS angry, count(*) AS tickets FROM moods GROUP BY product;

-- What people search for is not stored.
CREATE FUNCTION embed(body text) RETURNS vector(384) RECORDED WITH (batch = 16, record_queries = false);

CREATE MATERIALIZED VIEW meanings AS
SELECT id, body, embed(body) AS meaning FROM tickets;
