-- What the manual of 8cac008 says in words, beyond those of earlier releases: `interface` runs these statements in order.
-- A line `-- {…}` below a statement is a row of its answer. `-- refused: TEXT` above one says that its error has this text.
-- Statements on one line are one request.

-- Enums and sequences
CREATE TYPE level AS ENUM ('low', 'high');
CREATE SEQUENCE IF NOT EXISTS numbers AS integer START WITH 10 INCREMENT BY 5;
CREATE TABLE tasks (id integer PRIMARY KEY DEFAULT nextval('numbers'), level level DEFAULT 'low', note text, worth integer) WITH (partitions = 1);
ALTER SEQUENCE numbers OWNED BY tasks.id;
INSERT INTO tasks (level, note, worth) VALUES ('high', 'The foxes were jumping', 1), (DEFAULT, 'a lazy dog', 2) RETURNING id;
-- {"id":10}
-- {"id":15}
ALTER TYPE level ADD VALUE IF NOT EXISTS 'middle' AFTER 'low'; ALTER TYPE level ADD VALUE 'none' BEFORE 'low'; ALTER TYPE level RENAME VALUE 'high' TO 'top';
SELECT max(level) AS most, enum_range(NULL::level)::text AS labels FROM tasks;
-- {"most":"top","labels":"{none,low,middle,top}"}
CREATE SEQUENCE spare; ALTER SEQUENCE IF EXISTS spare RESTART WITH 100; SELECT nextval('spare') AS n;
-- {"n":100}
CREATE TYPE unused AS ENUM ('a'); DROP TYPE IF EXISTS unused CASCADE; DROP SEQUENCE IF EXISTS spare;

-- Full-text search
SELECT id, to_tsvector('simple', note)::text AS words FROM tasks WHERE to_tsvector('english', note) @@ websearch_to_tsquery('fox jumps');
-- {"id":10,"words":"'foxes':2 'jumping':4 'the':1 'were':3"}

-- Writes, constraints and transactions
MERGE INTO tasks t USING (VALUES (10, 7), (20, 8)) v (id, worth) ON t.id = v.id WHEN MATCHED THEN UPDATE SET worth = v.worth WHEN NOT MATCHED THEN INSERT (id, worth) VALUES (v.id, v.worth);
SELECT sum(worth) AS worth FROM tasks;
-- {"worth":17}
CREATE TEMPORARY TABLE scratch AS SELECT 1 AS n; INSERT INTO scratch VALUES (2); SELECT sum(n) AS n FROM scratch;
-- {"n":3}
CREATE TABLE steps (id integer PRIMARY KEY, task integer REFERENCES tasks DEFERRABLE, name text); CREATE UNIQUE INDEX IF NOT EXISTS one_name ON steps (lower(name));
-- refused: 23503
INSERT INTO steps VALUES (1, 99, 'a');
-- refused: 23505
INSERT INTO steps VALUES (1, 10, 'a'), (2, 10, 'A');
BEGIN; SET CONSTRAINTS ALL DEFERRED; INSERT INTO steps VALUES (1, 30, 'a'); INSERT INTO tasks (id) VALUES (30); SET CONSTRAINTS ALL IMMEDIATE; COMMIT;
CREATE TABLE places (city text, street text, UNIQUE NULLS NOT DISTINCT (city, street)); INSERT INTO places VALUES ('Oslo', NULL);
BEGIN; CREATE TABLE never (n integer); INSERT INTO never VALUES (1); DELETE FROM steps; ROLLBACK;
SELECT count(*) AS n, to_regclass('never') AS never FROM steps;
-- {"n":1,"never":null}
CREATE FUNCTION dear_tasks() RETURNS SETOF tasks LANGUAGE sql AS 'SELECT * FROM tasks WHERE worth > 7'; SELECT id FROM dear_tasks();
-- {"id":20}
ANALYSE tasks;

-- Views, traces and topics
CREATE MATERIALIZED VIEW worths AS SELECT level, sum(worth) AS worth FROM tasks WHERE worth > 2 GROUP BY level; REFRESH MATERIALIZED VIEW CONCURRENTLY worths;
TRACE worths WHERE level = 'low' LIMIT 5;
VERIFY worths WITH REPAIR;
-- refused: 42704
EXPLAIN STOP NODE 'nobody';
CREATE TABLE old_one (n integer); CREATE TABLE old_two (n integer); DROP TABLE old_one, old_two; DROP TOPIC IF EXISTS old_one; DROP UNREAD TOPICS;
SELECT count(*) AS n FROM dataprism.unread_topics;
-- {"n":0}

-- Several releases at once, and gates
STAGE RELEASE $$ CREATE MATERIALIZED VIEW one AS SELECT count(*) AS n FROM tasks; GATE ALL CHANGES AT MOST 50 PERCENT $$ WITH (file = 'one.sql');
DIFF RELEASE WITH (samples = 3);
STAGE RELEASE $$ CREATE EXPECTATION cheap ON tasks CHECK (worth < 100); GATE ALL MET; GATE cheap VIOLATED BY AT MOST 1 ROWS $$ WITH (file = 'two.sql');
SELECT count(*) AS n FROM dataprism.releases WHERE state = 'staged';
-- {"n":2}
-- refused: several releases are staged
SWITCH RELEASE;

-- Recorded functions. Nothing calls this one.
CREATE CONNECTION maps WITH (connector = 'api', base_url = 'http://127.0.0.1:9');
CREATE FUNCTION latitude(address text) RETURNS double precision RECORDED WITH (connection = 'maps', url = '/search', body = '{"inputs": {address}}', records = 'places', result = 'lat', batch = 8, concurrency = 2, rate_limit = 10, retries = 1, max_age = '30 days', timeout = '10 seconds', version = 2);
CREATE TABLE addresses (address text); CREATE MATERIALIZED VIEW located AS SELECT latitude(address) FROM addresses;
SELECT address, result, error, asked_at, version FROM latitude; SELECT * FROM located.waiting; SELECT name, waiting FROM dataprism.calls;
-- {"name":"latitude","waiting":0}
DROP FUNCTION latitude CASCADE;

-- Iceberg and documents
CREATE SINK lake FROM steps WITH (connector = 'iceberg', folder = '{folder}/lake', interval = '50 milliseconds');
CREATE TABLE lake_steps (id integer PRIMARY KEY, name text) WITH (connector = 'iceberg', folder = '{folder}/lake', interval = '50 milliseconds');
SELECT name FROM lake_steps;
-- {"name":"a"}
CREATE TABLE listed (id integer PRIMARY KEY, name text) WITH (connector = 'file', path = '{folder}/one.csv', mode = 'document');
SELECT name FROM listed;
-- {"name":"x"}

-- Rights. The first user ends the time without a log-in, so that comes last.
CREATE ROLE IF NOT EXISTS team NOLOGIN NOSUPERUSER CONNECTION LIMIT 5; CREATE ROLE heirs;
GRANT SELECT (id, note), UPDATE (note) ON tasks TO team WITH GRANT OPTION; REVOKE GRANT OPTION FOR SELECT (id) ON tasks FROM team CASCADE;
GRANT USAGE ON FILES TO team; GRANT USAGE ON ADDRESSES TO team; GRANT USAGE ON SECRETS TO team; GRANT USAGE ON SECRET 'env:DATAPRISM_SECRET_A' TO team; GRANT USAGE ON CONNECTION maps TO team;
CREATE POLICY own ON tasks USING (note = current_user); CREATE POLICY small ON tasks AS RESTRICTIVE FOR SELECT TO team USING (worth < 5);
CREATE POLICY feed ON tasks FOR INSERT TO team WITH CHECK (true); ALTER POLICY small ON tasks USING (worth < 6); ALTER POLICY own ON tasks RENAME TO mine;
ALTER TABLE tasks ENABLE ROW LEVEL SECURITY; ALTER TABLE tasks DISABLE ROW LEVEL SECURITY; DROP POLICY IF EXISTS feed ON tasks;
SELECT policyname, qual FROM pg_policies ORDER BY 1;
-- {"policyname":"mine","qual":"note = current_user"}
-- {"policyname":"small","qual":"worth < 6"}
ALTER TABLE steps OWNER TO team; REASSIGN OWNED BY team TO heirs; SELECT owner FROM dataprism.relations WHERE name = 'steps' AND schema = 'public';
-- {"owner":"heirs"}
SHOW ROLES; SHOW TOKENS; SHOW PROVIDERS;
-- refused: 42704
DROP IDENTITY PROVIDER company;
CREATE ROLE root LOGIN SUPERUSER PASSWORD 'a long password';
