"""The stories of release 0.6.0: what it has added, and the views that it has computed wrongly. `stories.py` writes their archives."""

import json

from engine_stories import go_on, keep_state, open_views
from newer_stories import expect
from steps import STORED_SERVER
from story import Story

# MARK: Generated columns and look-ups

SHOP = """
CREATE TABLE prices (id integer PRIMARY KEY, cents integer) WITH (partitions = 2);
CREATE TABLE sales (id integer, price integer, amount integer, twice integer GENERATED ALWAYS AS (2 * amount) STORED) WITH (partitions = 1);
"""
LOOKUPS = {
    "priced": "SELECT s.id, s.twice, p.cents FROM sales s LEFT JOIN prices FOR SYSTEM_TIME AS OF s._append_time AS p ON p.id = s.price",
    "doubled": "SELECT price, sum(twice) AS total FROM sales GROUP BY price",
}


def lookups(story: Story) -> None:
    def change(turn: int) -> None:
        story.push("prices", [{"id": key, "cents": 100 * turn + key} for key in range(4)])
        story.push("sales", [{"id": 10 * turn + n, "price": n, "amount": story.random.randrange(50)} for n in range(5)])

    open_views(story, SHOP, LOOKUPS)
    keep_state(story, change)
    go_on(story, change)


# MARK: Wrong results

TABLES = """
CREATE TABLE users (id integer PRIMARY KEY, name text, city text, zip text, born text, hosts inet[]) WITH (partitions = 2);
CREATE TABLE opt_outs (user_id integer PRIMARY KEY, answer text) WITH (partitions = 1);
CREATE TABLE invoices (id integer PRIMARY KEY, amount numeric, due timestamp) WITH (partitions = 1);
CREATE TABLE payments (id integer, amount numeric, paid timestamp) WITH (partitions = 1);
CREATE TABLE refunds (id integer, amount numeric, paid timestamp, parts text) WITH (partitions = 1);
"""
ROWS = """
INSERT INTO users VALUES (1, 'ada', 'Oslo', '0150', '03/04/1990', '{192.0.2.1}'), (2, 'bob', NULL, NULL, NULL, '{192.0.2.2}'), (3, 'cy', 'Graz', NULL, NULL, NULL);
INSERT INTO opt_outs VALUES (1, 'yes'), (2, 'of course');
INSERT INTO invoices VALUES (1, 10, '2026-01-02'), (2, 'NaN', '2026-01-02');
INSERT INTO payments VALUES (1, 10, '2026-01-01'), (2, 'NaN', '2026-01-05');
"""
# The records of `refunds` are deleted, so its views cannot be computed again.
REFUNDS = [{"id": 1, "amount": 10, "paid": "2026-01-03", "parts": "2"}, {"id": 2, "amount": "NaN", "paid": "2026-01-09", "parts": "3"}]
SAME_AMOUNT = "SELECT i.id FROM invoices i JOIN {} p ON p.id = i.id AND abs(i.amount - p.amount) <= 0.01"
VIEWS = f"""
CREATE MATERIALIZED VIEW mailed AS SELECT id FROM users u WHERE NOT EXISTS (SELECT FROM opt_outs o WHERE o.user_id = u.id AND answer::boolean);
CREATE MATERIALIZED VIEW settled AS {SAME_AMOUNT.format("payments")};
CREATE MATERIALIZED VIEW settled_count AS SELECT count(*) AS n FROM settled;
CREATE MATERIALIZED VIEW described AS SELECT id FROM users, LATERAL (SELECT name, ROW(city, zip) AS address) p WHERE p IS NOT NULL;
CREATE MATERIALIZED VIEW at_home AS SELECT id FROM users WHERE '192.0.2.1/32'::inet = ANY (hosts) OR '192.0.2.2/32' = ANY (hosts);
CREATE MATERIALIZED VIEW refunded AS {SAME_AMOUNT.format("refunds")};
CREATE MATERIALIZED VIEW refunded_count AS SELECT count(*) AS n FROM refunded;
CREATE MATERIALIZED VIEW refunded_too AS {SAME_AMOUNT.format("refunds").replace("0.01", "0.02")};
CREATE MATERIALIZED VIEW soon_refunded AS SELECT i.id FROM invoices i JOIN refunds r ON r.id = i.id AND r.paid - i.due < INTERVAL '2 days';
CREATE MATERIALIZED VIEW refund_count AS SELECT count(*) AS n FROM refunds;
CREATE MATERIALIZED VIEW refund_parts AS SELECT id, sum(parts::integer) AS parts FROM refunds GROUP BY id;
CREATE VIEW settled_inline AS {SAME_AMOUNT.format("payments")};
CREATE SINK mail FROM mailed WITH (connector = 'http', url = '{STORED_SERVER}/mail', interval = '100 milliseconds');
CREATE SINK inline FROM settled_inline WITH (connector = 'http', url = '{STORED_SERVER}/inline', interval = '100 milliseconds');
SET DateStyle = 'ISO, DMY';
CREATE MATERIALIZED VIEW birthdays AS SELECT born::date AS day FROM users WHERE id = 1;
"""
STATES = "SELECT name, state FROM dataprism.views WHERE state <> 'ready'"
ALERTS = "SELECT labels->>'relation' AS relation FROM dataprism.alerts WHERE name = 'correction'"


def lines(*rows: dict) -> list[str]:
    return sorted(json.dumps(row, separators=(",", ":")) for row in rows)


def ids(*numbers: int) -> list[str]:
    return lines(*({"id": number} for number in numbers))


def faults(story: Story) -> None:
    """The release gives wrong rows in these views. So the steps are not its answers, but what a later release must make of them."""
    def becomes(query: str, rows: list[str]) -> None:
        story.note("becomes", (query, rows))

    def waits(*names: str, readers: tuple[str, ...] = ()) -> None:
        becomes(ALERTS, lines(*({"relation": name} for name in names)))
        becomes(STATES, lines(*({"name": name, "state": "stale"} for name in (*names, *readers))))

    story.open(TABLES)
    story.do("execute", VIEWS)
    story.do("change", ROWS)
    story.push("refunds", REFUNDS)
    wrong = {"mailed": ids(2, 3), "settled": ids(1, 2), "described": ids(1), "refunded": ids(1, 2), "birthdays": lines({"day": "1990-03-04"})}
    for view, rows in wrong.items():
        expect(story, rows, "query", f"TABLE {view}")
    story.do("delivered", "mail", "TABLE mailed", ["id"])
    story.do("delivered", "inline", "TABLE settled_inline", [])
    story.trim()
    story.queries = []
    story.player.kill()
    story.keep()

    right = {"mailed": ids(3), "settled": ids(1), "settled_count": lines({"n": 1}), "described": ids(1, 2, 3), "at_home": ids(1, 2),
             "birthdays": lines({"day": "1990-04-03"}), "soon_refunded": ids(1), "refund_count": lines({"n": 2})}
    for view, rows in right.items():
        becomes(f"TABLE {view}", rows)
    story.note("delivered", ("mail", "TABLE mailed", ["id"]))
    story.note("delivered", ("inline", "TABLE settled_inline", []))
    waits("refunded", "refunded_too", readers=("refunded_count",))
    story.note("restart", ("kill", -1))
    waits("refunded", "refunded_too", readers=("refunded_count",))
    becomes("TABLE refunded", ids(1, 2))

    story.note("execute", ("CORRECT refunded ACCEPT LOSS; CORRECT refunded_too KEEP ROWS",))
    waits()
    becomes("TABLE refunded", [])
    becomes("TABLE refunded_too", ids(1, 2))

    # The plan of `refund_parts` was harmless until now.
    story.note("change", ("INSERT INTO refunds (id, parts) VALUES (1, 'many')",))
    waits("refund_parts")


# MARK: Rows that came back

def changed_keys(story: Story) -> None:
    """Each table of `suspects` has a row again that was deleted or replaced, and shows that by another sign."""
    def table(name: str, key: str) -> str:
        return f"CREATE TABLE {name} (id integer, tenant text NOT NULL, PRIMARY KEY ({key})) WITH (partitions = {1 if name in single else 4})"

    def waits(*names: str) -> None:
        story.note("becomes", (ALERTS, lines(*({"relation": name} for name in names))))

    suspects, single = ("last_changed", "altered_since", "deleted"), ("last_changed", "deleted")
    harmless = ("only_altered", "renamed_key", "changed_when_empty")
    story.open("CREATE TABLE unchanged (id integer);")
    for name in (*suspects, *harmless):
        story.do("execute", table(name, "id"))
        if name != "changed_when_empty":
            story.push(name, [{"id": 1, "tenant": "a"}, {"id": 1, "_deleted": True} if name == "deleted" else {"id": 1, "tenant": "b"}])
        if name in (*suspects, "changed_when_empty"):
            story.do("execute", f"APPLY RELEASE '{table(name, 'tenant, id')}' WITH (keep = '0', force = true)")
        if name != "last_changed":
            story.do("execute", f"ALTER TABLE {name} {'RENAME id TO number' if name == 'renamed_key' else 'ADD note text'}")
            story.do("execute", "FINISH RELEASE")
    for name in suspects:
        expect(story, lines({"n": 1}), "query", f"SELECT count(*) AS n FROM {name} WHERE tenant = 'a'")
    story.do("execute", "CREATE MATERIALIZED VIEW tenants AS SELECT DISTINCT tenant FROM deleted")
    story.queries = []
    story.player.kill()
    story.keep()

    waits(*suspects)
    story.note("becomes", (STATES, lines({"name": "tenants", "state": "stale"})))
    # A later version takes the doubt over. A key that this release changes raises none.
    story.note("execute", ("ALTER TABLE last_changed ADD note text",))
    story.note("execute", (f"APPLY RELEASE '{table('unchanged', 'id').replace(', tenant text NOT NULL', '')}'",))
    story.note("restart", ("kill", 0))
    waits(*suspects)
    story.note("execute", ("DELETE FROM deleted; CORRECT deleted KEEP ROWS",))
    waits("last_changed", "altered_since")
    story.note("becomes", (STATES, []))


FAULT_STORIES = {"lookups": lookups, "faults": faults, "changed_keys": changed_keys}
