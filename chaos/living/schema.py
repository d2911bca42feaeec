"""The relations, named queries and users of `chaos/live`."""

USERS = ("ada", "bob", "eve")
# The claims of an application's tokens. Two have one name, so only their claims tell them apart.
GUESTS = {
    "kim": {"sub": "kim", "project": 0, "team": "zoë", "roles": ["people"]},
    "kim as a lead": {"sub": "kim", "project": 1, "team": "bob", "roles": ["people", "leads"]},
    "lee": {"sub": "lee", "project": 1, "roles": ["people"]},
}
# What `current_user` is for each.
LOGINS = {user: user for user in (*USERS, "admin")} | {guest: f"app:{claims['sub']}" for guest, claims in GUESTS.items()}
PROJECTS, TASKS = 4, 16
KINDS = {"tasks": "TABLE", "cards": "MATERIALIZED VIEW", "notes": "TABLE", "members": "TABLE", "visits": "TABLE"}
CARDS = "SELECT t.id, t.project, t.owner, t.score + {shift} AS score, count(n.id) AS notes FROM tasks t LEFT JOIN notes n ON n.task = t.id GROUP BY 1, 2, 3, 4"
# By name, the columns and the body. All have the parameters `wanted` and `least_id`.
NAMED = {
    "board": ("id int, owner text", "SELECT id, owner FROM tasks WHERE project = $1 AND id >= $2 ORDER BY score DESC, id"),
    "next_cards": ("id int, notes bigint", "SELECT id, notes FROM cards WHERE project <> $1 AND id > $2 ORDER BY id LIMIT 3"),
    "amounts": ("amount numeric, weight float8", "SELECT amount, weight FROM tasks WHERE project = $1 OR id < $2"),
    "talk": ("id int, body text", "SELECT t.id, n.body FROM tasks t JOIN notes n ON n.task = t.id WHERE t.project = $1 OR n.id < $2 ORDER BY n.body, t.id"),
    "mine": ("n bigint", "SELECT count(*) AS n FROM tasks WHERE project IN ($1, {claimed}) AND id >= $2"),
}
CLAIMS = "current_setting('request.jwt.claims', true)::jsonb"
CLAIMED = f"({CLAIMS} ->> 'project')::int"


def body(name: str) -> str:
    return NAMED[name][1].format(claimed=CLAIMED)


FUNCTIONS = "; ".join(f"CREATE FUNCTION {name}(wanted int, least_id int) RETURNS TABLE ({columns}) LANGUAGE sql AS $body${body(name)}$body$"
                      for name, (columns, _) in NAMED.items())
SCHEMA = f"""
CREATE TABLE tasks (id int PRIMARY KEY, project int, owner text, score int, amount numeric, weight float8);
CREATE TABLE notes (id int PRIMARY KEY, task int, body text);
CREATE TABLE members (login text, project int, PRIMARY KEY (login, project));
CREATE TABLE visits (project int, owner text, amount numeric);
CREATE MATERIALIZED VIEW cards AS {CARDS.format(shift=0)};
CREATE MATERIALIZED VIEW blocked AS SELECT DISTINCT task FROM notes WHERE body = 'b0';
CREATE VIEW urgent AS SELECT id, project FROM cards WHERE score > 4;
{FUNCTIONS};
CREATE ROLE people; CREATE ROLE leads;
GRANT SELECT ON {", ".join(KINDS)}, blocked, urgent TO people;
{"; ".join(f"CREATE POLICY own ON {name} USING (true); ALTER {kind} {name} ENABLE ROW LEVEL SECURITY" for name, kind in KINDS.items())};
CREATE POLICY lead ON tasks TO leads USING (score > 6)"""
PROVIDER = "CREATE IDENTITY PROVIDER app WITH (secret = 'env:DATAPRISM_SECRET_APP', roles_claim = 'roles')"
