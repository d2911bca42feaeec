-- What the manual of d435ac0c says in words, beyond those of earlier releases: `interface` runs these statements in order.
-- A line `-- {…}` below a statement is a row of its answer. `-- refused: TEXT` above one says that its error has this text.
-- Statements on one line are one request.

-- Aggregates and windows
CREATE TABLE payments (id integer, amount integer, note text, paid timestamp) WITH (event_time = 'paid', partitions = 1);
INSERT INTO payments VALUES (1, 10, 'a', '2026-03-01 10:00'), (2, 20, NULL, '2026-03-01 10:10'), (3, 30, NULL, '2026-03-01 10:20'), (4, 5, 'd', '2026-03-01 10:30');
SELECT arg_min(id, amount) AS least, arg_max(id, amount) AS most, approx_count_distinct(amount, 0.01) AS kinds, approx_percentile(amount, 1, 0.01) BETWEEN 29 AND 31 AS near FROM payments;
-- {"least":4,"most":3,"kinds":4,"near":true}
SELECT id, lag(note) IGNORE NULLS OVER (ORDER BY id) AS note FROM payments QUALIFY rank() OVER (ORDER BY amount) = 1;
-- {"id":4,"note":"a"}
SELECT sum(amount) AS total FROM cumulate(payments, paid, INTERVAL '30 minutes', INTERVAL '1 hour') GROUP BY window_end ORDER BY window_end;
-- {"total":60}
-- {"total":65}
CREATE MATERIALIZED VIEW aged AS SELECT count(*) FILTER (WHERE paid < now()) AS n FROM payments WHERE paid > now() OR amount > 10; TABLE aged;
-- {"n":2}

-- Patterns
SELECT began, peak, ended::text FROM payments MATCH_RECOGNIZE (ORDER BY paid MEASURES FIRST(up.id) AS began, max(up.amount) AS peak, MATCH_ROWTIME() AS ended ONE ROW PER MATCH AFTER MATCH SKIP TO NEXT ROW PATTERN (up+ down) WITHIN INTERVAL '1 hour' DEFINE up AS amount > PREV(amount), down AS amount < PREV(amount)) ORDER BY began;
-- {"began":2,"peak":30,"ended":"2026-03-01 10:30:00"}
-- {"began":3,"peak":30,"ended":"2026-03-01 10:30:00"}
SELECT id, kind, number FROM payments MATCH_RECOGNIZE (ORDER BY paid MEASURES CLASSIFIER() AS kind, MATCH_NUMBER() AS number ALL ROWS PER MATCH PATTERN (high | low) DEFINE high AS amount > 20, low AS amount < 10) ORDER BY id;
-- {"id":3,"kind":"high","number":1}
-- {"id":4,"kind":"low","number":2}

-- Recursion and plans
CREATE TABLE links (here integer, there integer, PRIMARY KEY (here, there)); INSERT INTO links VALUES (1, 2), (2, 3), (3, 1);
CREATE MATERIALIZED VIEW reached WITH (recursion_limit = 1000) AS WITH RECURSIVE r (id) AS (SELECT 1 UNION SELECT there FROM r JOIN links ON here = id) TABLE r;
SHOW STATISTICS FOR links; REPLAN reached; REPLAN ALL;
SELECT sum(id) AS ids FROM reached;
-- {"ids":6}
WITH RECURSIVE r (id) AS (SELECT 1 UNION ALL SELECT there FROM r JOIN links ON here = id) SEARCH DEPTH FIRST BY id SET place CYCLE id SET is_cycle USING trail SELECT id, is_cycle FROM r ORDER BY place DESC LIMIT 1;
-- {"id":1,"is_cycle":true}
CREATE OR REPLACE MATERIALIZED VIEW aged AS SELECT count(*) AS n FROM payments;
ROLLBACK RELEASE WITH (force = true);
SELECT kind, subject, state, duration, steps, problem FROM dataprism.jobs; SELECT disk FROM dataprism.views;
ADOPT TOPIC links;

-- Addresses, row values, vectors and search indexes
SELECT '192.0.2.1'::inet << '192.0.2.0/24'::cidr AS inside, (1, 'a b') AS pair;
-- {"inside":true,"pair":"(1,\"a b\")"}
CREATE EXTENSION IF NOT EXISTS vector; CREATE TABLE notes (id integer PRIMARY KEY, body text, place vector(2)); CREATE INDEX ON notes USING gin (to_tsvector('english', body));
INSERT INTO notes VALUES (1, 'The kettle leaks', '[3,4]'), (2, 'A quiet lamp', '[1,0]');
SELECT place FROM notes WHERE to_tsvector('english', body) @@ websearch_to_tsquery('english', 'leaking');
-- {"place":[3,4]}
SELECT place <-> '[0,0]' AS l2, place <+> '[0,0]' AS l1, place <=> '[-4,3]' AS cosine, place <#> '[1,1]' AS product, (place + place) * place - place AS mixed FROM notes WHERE id = 1;
-- {"l2":5,"l1":7,"cosine":1,"product":-7,"mixed":[15,28]}
SELECT l2_distance(place, '[0,0]') AS l2, l1_distance(place, '[0,0]') AS l1, cosine_distance(place, '[-4,3]') AS cosine, inner_product(place, '[1,1]') AS product, l2_normalize(place) AS unit, vector_dims(place) AS dims, vector_norm(place) AS norm FROM notes WHERE id = 1;
-- {"l2":5,"l1":7,"cosine":1,"product":7,"unit":[0.6,0.8],"dims":2,"norm":5}

-- Recorded functions. Nothing calls these.
CREATE CONNECTION ai WITH (connector = 'api', base_url = 'http://127.0.0.1:9');
CREATE FUNCTION embed(text text) RETURNS vector(2) RECORDED WITH (connection = 'ai', model = 'small', record_queries = false);
CREATE FUNCTION score(text text) RETURNS real RECORDED WITH (connection = 'ai', url = '/scores', body = '{"inputs": {text}}', batch = 8, records = 'data', result = 'score', position = 'index');
CREATE FUNCTION topic(text text) RETURNS text RECORDED WITH (connection = 'ai', model = 'small', prompt = 'Name the topic.', daily_calls = 100);
CREATE TABLE mails (body text); CREATE MATERIALIZED VIEW meanings AS SELECT embed(body) FROM mails; WAIT FOR ANSWERS OF meanings;

-- Rights
CREATE ROLE acme; GRANT EXECUTE ON FUNCTION embed, topic TO acme; REVOKE EXECUTE ON FUNCTION topic FROM acme;
ALTER ROLE acme SET (view_memory = '2GB', view_disk = '50GB', cpu = 25); ALTER ROLE acme RESET (view_disk);
SELECT view_memory_limit > 0 AS has_memory, view_disk_limit, cpu_limit FROM dataprism.roles WHERE name = 'acme';
-- {"has_memory":true,"view_disk_limit":null,"cpu_limit":25}
GRANT SELECT ON notes, links TO acme; ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON notes USING (id::text = current_setting('app.note', true) AND pg_has_role('acme', 'MEMBER') AND id IN (SELECT here FROM links));
SET ROLE acme; SET app.note = '2'; SELECT id, current_user AS who FROM notes;
-- {"id":2,"who":"acme"}
