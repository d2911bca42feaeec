"""A story of release 0.6.0 with definitions that it has accepted, and that later releases refuse. `stories.py` writes its archive."""

from fault_stories import lines
from sides import STORED_HOST
from story import Story

# The resolver reads the connection's host as 127.0.0.1, and a node takes it for another machine's name. Nothing uses the connection.
PIPELINE = f"""
CREATE TABLE people (id integer PRIMARY KEY, name text, room text CHECK (room <> ''), data jsonb) WITH (partitions = 1);
CREATE SINK by_name FROM people WITH (connector = 'redis', host = '{STORED_HOST}', key = '{{name}}');
CREATE SINK rooms FROM people WITH (connector = 'mqtt', host = '{STORED_HOST}', topic = 'rooms/{{room}}', retain = true, tasks = 2);
CREATE CONNECTION plain WITH (connector = 'redis', host = '2130706433', password = 'env:DATAPRISM_SECRET_CACHE');
CREATE SOURCE copied (id integer PRIMARY KEY, code text UNIQUE, amount integer CHECK (amount > 0)) WITH (connector = 'file', path = 'sinks/.copied.ndjson');
CREATE TABLE uses (id integer REFERENCES copied) WITH (partitions = 1);
CREATE TABLE checked (amount integer CHECK (amount > 0)) WITH (topic = 'both', partitions = 1);
CREATE TABLE unchecked (amount integer) WITH (topic = 'both', partitions = 1);
CREATE MATERIALIZED VIEW codes AS SELECT code FROM copied;
CREATE UNIQUE INDEX one_code ON codes (code);
"""
CONSTRAINTS = """SELECT conname AS name, enforced, convalidated AS valid, pg_get_constraintdef(oid) LIKE '%NOT ENFORCED' AS says_so
    FROM pg_constraint JOIN information_schema.table_constraints ON constraint_name = conname WHERE contype <> 'p'"""
BYPASSED = ["copied_code_key", "copied_amount_check", "uses_id_fkey", "checked_amount_check"]


def refused(story: Story) -> None:
    """The steps are not the release's answers, but what a later release must make of these definitions."""
    def becomes(query: str, *rows: dict) -> None:
        story.note("becomes", (query, lines(*rows)))

    player = story.player
    (player.folder / "sinks/.copied.ndjson").write_text('{"id": 1, "code": "a", "amount": 1}\n{"id": 2, "code": "a", "amount": -1}\n')
    with player.beside(["Retained"]):
        story.open(PIPELINE)
        story.push("people", '{"id": 1, "name": "ada", "room": "a/b", "data": 1e131071}\n{"id": 2, "name": "bob", "room": "hall"}\n')
        story.do("tell", "Retained", "retains", "rooms/a/b", "rooms/hall")
        story.do("write", "Retained", [])
        story.do("becomes", "SELECT count(*) AS n FROM copied", lines({"n": 2}))
        player.kill()
    story.keep()

    becomes("SELECT length(data::text) AS n FROM people WHERE id = 1", {"n": 131_072})
    story.note("tell", ("Retained", "retains", "rooms/a%2Fb", "rooms/hall"))
    story.note("change", ("UPDATE people SET room = 'attic' WHERE id = 2",))
    story.note("tell", ("Retained", "retains", "rooms/a%2Fb", "rooms/attic"))
    becomes("SELECT state, error LIKE '%lacks {id}%DISTINCT ON%' AS says_why FROM dataprism.tasks WHERE name = 'by_name'",
            {"state": "stopped", "says_why": True})

    becomes(CONSTRAINTS, {"name": "people_room_check", "enforced": "YES", "valid": True, "says_so": False},
            *({"name": name, "enforced": "NO", "valid": False, "says_so": True} for name in BYPASSED))
    becomes("SELECT indexrelid::regclass::text AS name FROM pg_index WHERE NOT indisvalid", {"name": "copied_code_key"}, {"name": "one_code"})
    becomes("SELECT name FROM dataprism.relations WHERE definition LIKE '%copied_amount_check is NOT ENFORCED%'", {"name": "copied"})
    # No plan relies on them.
    becomes("SELECT count(*) AS n FROM (SELECT DISTINCT code FROM copied) d", {"n": 1})
    becomes("SELECT count(*) AS n FROM (SELECT DISTINCT code FROM codes) d", {"n": 1})
    becomes("SELECT count(*) AS n FROM (VALUES ('a')) v (code) LEFT JOIN copied USING (code)", {"n": 2})
    becomes("SELECT id FROM copied WHERE amount <= 0", {"id": 2})
    story.note("execute", ("ALTER CONNECTION plain SET (port = 6380); DROP TABLE unchecked",))
    becomes("SELECT enforced FROM information_schema.table_constraints WHERE constraint_name = 'checked_amount_check'", {"enforced": "YES"})


REFUSED_STORIES = {"refused": refused}
