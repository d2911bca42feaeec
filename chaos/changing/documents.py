"""The table `t`, whose columns are named like SQL's own words and like the aliases of its views. PostgreSQL takes all its changes."""

import re

from .pair import KEYWORDS, Pair

# {a} and {b} are integers, {at} is a time and {j} a list. {id} is the key.
VIEWS = [
    "SELECT {id}, {a}, {b} FROM t",
    "SELECT * FROM t",
    "TABLE t",
    "SELECT t.*, u.amount AS theirs FROM t JOIN u ON u.ref = t.{id}",
    "SELECT {id}, extract(year FROM {at})::int AS y, extract(week FROM {at})::int AS w, extract(month FROM {at})::int AS m FROM t",
    "SELECT count(*) AS n FROM t WHERE CAST({at} AS date) >= DATE '2026-03-05'",
    "SELECT {id}, {at} AT TIME ZONE 'Asia/Tokyo' AS local, make_interval(days => {a}) AS span FROM t",
    "SELECT {at}::date, {a}::text, ({b}) FROM t",
    "SELECT line.item, sum(line.amount) AS total FROM t, jsonb_to_recordset(t.{j}) AS line(item text, amount int) GROUP BY 1",
    "SELECT to_jsonb(s) AS message FROM (SELECT {id}, sum({a}) AS amount FROM t GROUP BY t.{id}) s",
    "SELECT to_jsonb(s) AS message FROM (SELECT {a}, {b} FROM t) s",
    "SELECT {id}, {b}, count(*) AS n FROM t JOIN u USING ({id}) GROUP BY t.{id}",
    "SELECT count(*) AS n, sum(extra) AS total FROM t NATURAL JOIN (SELECT {id}, extra FROM u) o",
    "SELECT ref, extra FROM u WHERE EXISTS (SELECT FROM t WHERE t.{a} = ref AND extra > 1)",
    "SELECT {id}, (SELECT max(extra) FROM u WHERE ref <= {a}) AS most FROM t",
    "SELECT {b} + 1 AS bucket, count(*) AS n FROM t GROUP BY bucket",
    "SELECT {id}, -{b} AS rank FROM t ORDER BY {a} DESC, {id} LIMIT 2",
    "SELECT x.{id}, y.{b} AS other FROM t x JOIN t y ON y.{id} = x.{a}",
    "SELECT p, q FROM t AS r (k, p, q)",
    "WITH c AS (SELECT * FROM t) SELECT {a} FROM c UNION SELECT extra FROM u",
    "SELECT {id}, sum({a}) OVER (PARTITION BY {b} ORDER BY {id} ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) AS running FROM t",
    "SELECT (t).{a}, CASE WHEN {a} > 1 THEN 0 ELSE {b} END FROM t",
    "SELECT extra, ref, public.t.{b} FROM u JOIN public.t ON public.t.{id} = ref",
    "SELECT count(*) AS n FROM t",
]
WORDS = sorted(set(re.findall(r"\b[a-z]+\b", re.sub(r"\{\w+\}", "", " ".join(VIEWS)))) - {"public"})
ROWS = """(1, 2, 7, '2026-03-04 23:30+00', '[{"item": "tea", "amount": 5}]', '2026-01-01 23:30'),
          (2, 1, 7, '2025-12-31 23:30+00', '[{"item": "jam", "amount": 3}]', '2026-07-01 00:30'), (3, 3, 4, '2026-03-05 03:00+00', '[]', NULL)"""
TABLE = """CREATE TABLE t ({id} int PRIMARY KEY, {a} int, {b} int, {at} timestamptz DEFAULT '2026-06-01', {j} jsonb,
    {twice} int GENERATED ALWAYS AS ({b} * 2 + extract(year FROM DATE '2000-01-01')::int) STORED,
    {local} timestamp, {moment} timestamptz GENERATED ALWAYS AS (%s) STORED, {due} timestamp DEFAULT '2026-02-01 12:00',
    CONSTRAINT recent CHECK ({at} >= '2025-12-31' AND extract(day FROM make_interval(days => {a})) < 50))"""


class Documents:
    def __init__(self, pair: Pair, zones: dict[str, str]) -> None:
        """`zones` gets the time zone in which each view is created."""
        self.pair, self.chance = pair, pair.chance
        self.roles = ["a", "b", "at", "j", "twice", "local", "moment", "due"]
        words = self.chance.sample(["date", "time", "year", "month", "week", "days", "value", "zone", "timestamp", "text"], len(self.roles))
        pair.names |= dict(zip(self.roles, words)) | {"id": "id"}
        self.roles.append("id")
        self.next_id = 4
        # PostgreSQL takes only generated columns that name their zone.
        pair.both(TABLE % "{local}::timestamptz", TABLE % f"{{local}} AT TIME ZONE '{pair.zone}'")
        for text in [
            "CREATE UNIQUE INDEX once ON t (({b} + extract(month FROM DATE '2000-01-01')::int)) WHERE {a} > 10",
            "CREATE TABLE u (id int, ref int, amount int, extra int)",
            "INSERT INTO t ({id}, {a}, {b}, {at}, {j}, {local}) VALUES " + ROWS,
            "INSERT INTO u VALUES (1, 1, 10, 1), (2, 2, 20, 2), (2, 3, 30, 3)",
        ]:
            assert pair.both(text), text
        for number in self.chance.sample(range(len(VIEWS)), 8):
            assert pair.both(f"CREATE {self.chance.choice(['', 'MATERIALIZED '])}VIEW v{number} AS {VIEWS[number]}")
            zones[f"v{number}"] = pair.zone

    def free_word(self) -> str:
        taken = [self.pair.names[role] for role in self.roles]
        return self.chance.choice([word for word in self.chance.choice([KEYWORDS, WORDS]) if word not in taken])

    def write(self) -> None:
        """The check and the index refuse some of these rows."""
        time = self.chance.choice(["'2025-12-30 22:00+00'", "'2025-12-31 02:00+00'"])
        for values in ({"a": "60"}, {"a": "11", "b": "1"}, {"at": time, "local": "'2026-03-29 04:00'"}):
            given = {role: value for role, value in values.items() if role in self.roles} | {"id": str(self.next_id)}
            self.next_id += 1
            self.pair.both(f"INSERT INTO t ({', '.join('{' + role + '}' for role in given)}) VALUES ({', '.join(given.values())})")

    def rename(self) -> None:
        role, word = self.chance.choice(self.roles), self.free_word()
        assert self.pair.both(f'ALTER TABLE t RENAME COLUMN {{{role}}} TO "{word}"')
        self.pair.names[role] = word

    def add(self) -> None:
        role, word = f"added{len(self.pair.names)}", self.free_word()
        kind = self.chance.choice(["int DEFAULT 1", "text", "timestamptz DEFAULT '2026-07-01'"])
        assert self.pair.both(f'ALTER TABLE t ADD COLUMN "{word}" {kind}')
        self.pair.names[role] = word
        self.roles.append(role)

    def drop(self) -> None:
        """The views that `CASCADE` takes are found missing, or not, by the next comparison."""
        droppable = [role for role in self.roles if role != "id"]
        if not droppable:
            return
        statement = f"ALTER TABLE t DROP COLUMN {{{self.chance.choice(droppable)}}}"
        assert self.pair.both(statement) or self.pair.both(statement + " CASCADE")
        left = [column.name for column in self.pair.real.execute("TABLE t").description]
        self.roles = [role for role in self.roles if self.pair.names[role] in left]
