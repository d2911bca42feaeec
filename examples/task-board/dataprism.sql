-- The read side of the task board. Browsers call its named queries, and policies choose their rows.
CREATE CONNECTION board WITH (connector = 'postgres', host = '127.0.0.1', port = 5432, database = 'dataprism', user = 'dataprism');
CREATE SOURCE people WITH (connection = 'board', table = 'public.people');
CREATE SOURCE tasks WITH (connection = 'board', table = 'public.tasks');

CREATE MATERIALIZED VIEW cards AS
SELECT tasks.id, tasks.tenant, title, label, stage, moved, name AS assignee
FROM tasks JOIN people ON login = tasks.assignee;
CREATE INDEX ON cards (tenant);

CREATE MATERIALIZED VIEW team AS
SELECT people.tenant, login, name, is_member, count(*) FILTER (WHERE stage <> 'done') AS open_tasks
FROM people LEFT JOIN tasks ON login = assignee
GROUP BY people.tenant, login, name, is_member;

CREATE FUNCTION cards_in(wanted text) RETURNS TABLE (id int, title text, label text, assignee text)
LANGUAGE sql AS 'SELECT id, title, label, assignee FROM cards WHERE stage = wanted ORDER BY moved DESC, id LIMIT 50';

CREATE FUNCTION progress() RETURNS TABLE (done bigint, total bigint)
LANGUAGE sql AS $$SELECT count(*) FILTER (WHERE stage = 'done'), count(*) FROM cards$$;

CREATE FUNCTION colleagues() RETURNS TABLE (login text, name text, is_member boolean, open_tasks bigint)
LANGUAGE sql AS 'SELECT login, name, is_member, open_tasks FROM team ORDER BY name';

CREATE FUNCTION me() RETURNS SETOF people LANGUAGE sql AS 'TABLE people';

CREATE ROLE web NOSQL;
GRANT SELECT ON people, cards, team TO web;
GRANT EXECUTE ON FUNCTION cards_in, progress, colleagues, me TO web;

-- The token only says who somebody is. Memberships are rows, so a revocation does not wait for a token to expire.
CREATE POLICY own ON people USING (login = current_setting('request.jwt.claims')::jsonb ->> 'sub');
CREATE POLICY members ON cards USING (tenant IN (
    SELECT tenant FROM people WHERE is_member AND login = current_setting('request.jwt.claims')::jsonb ->> 'sub'));
CREATE POLICY members ON team USING (tenant IN (
    SELECT tenant FROM people WHERE is_member AND login = current_setting('request.jwt.claims')::jsonb ->> 'sub'));
ALTER TABLE people ENABLE ROW LEVEL SECURITY;
ALTER TABLE cards ENABLE ROW LEVEL SECURITY;
ALTER TABLE team ENABLE ROW LEVEL SECURITY;

CREATE IDENTITY PROVIDER app WITH (secret = 'env:DATAPRISM_SECRET_BOARD', role = 'web');
