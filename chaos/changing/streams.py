"""The tables that a project would have: events with a retention, their customers, and accounts whose key changes.

PostgreSQL has no lateness, no retention, no lookup and no change from now on. So its table of events has the records that a model accepts,
each with its offset and with the label that it has looked up, and its views tell the records apart by their offsets.
"""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from .pair import KEYWORDS, Pair

BEGINNING = datetime.fromisoformat("2026-03-01 00:00:30")


@dataclass(frozen=True)
class Table:
    """A definition, as a pipeline file has it."""

    name: str
    # By role, the type and the default.
    columns: dict[str, str]
    key: tuple[str, ...] = ()
    options: dict[str, str] = field(default_factory=dict)

    @property
    def key_list(self) -> str:
        return ", ".join("{" + role + "}" for role in self.key)

    def head(self, more: str = "") -> str:
        parts = [f"{{{role}}} {kind}" for role, kind in self.columns.items()] + [f"PRIMARY KEY ({self.key_list})"] * bool(self.key)
        return f"CREATE TABLE {self.name} ({', '.join(parts)}{more})"

    def statement(self, pair: Pair) -> str:
        """The options come in another order each time."""
        options = [f"{name} = '{pair.names[value] if name == 'event_time' else value}'" for name, value in self.options.items()]
        pair.chance.shuffle(options)
        return self.head() + (f" WITH ({', '.join(options)})" if options else "")

    def with_options(self, **options: str) -> "Table":
        return replace(self, options=self.options | options)


@dataclass(frozen=True)
class Logic:
    """What a view computes of the events from an offset on: `amount * factor` for those with more than `least`."""

    factor: int
    least: int
    first: int = 0

    @property
    def needs_customer(self) -> bool:
        """Whether a view with a LEFT JOIN has a condition on the customer, which makes that join an inner one."""
        return self.factor % 2 == 1


HOUR = "tumble(events, {placed}, INTERVAL '1 hour')"
# Our query, in which VALUE, TAKEN and KNOWN stand for the logic, and PostgreSQL's over the rows `e` that the logic gives.
SHAPES = {
    "large": ("SELECT {shop} AS shop, VALUE AS worth FROM events WHERE TAKEN", "SELECT shop, worth FROM e"),
    "totals": ("SELECT {shop} AS shop, sum(VALUE) AS total, count(*) AS n FROM events WHERE TAKEN GROUP BY 1",
               "SELECT shop, sum(worth) AS total, count(*) AS n FROM e GROUP BY 1"),
    "extremes": ("SELECT max(VALUE) AS most, count(DISTINCT {shop}) AS shops FROM events WHERE TAKEN",
                 "SELECT max(worth) AS most, count(DISTINCT shop) AS shops FROM e"),
    "hourly": (f"SELECT window_start, sum(VALUE) AS total FROM {HOUR} WHERE TAKEN GROUP BY 1",
               "SELECT window_start, sum(worth) AS total FROM e GROUP BY 1"),
    "closed": (f"SELECT window_start, sum(VALUE) AS total FROM {HOUR} WHERE TAKEN GROUP BY 1 EMIT ON WINDOW CLOSE",
               "SELECT window_start, sum(worth) AS total FROM e WHERE window_start + INTERVAL '1 hour' <= (TABLE earliest) GROUP BY 1"),
    "distinct_worths": ("SELECT DISTINCT VALUE AS worth FROM events WHERE TAKEN", "SELECT DISTINCT worth FROM e"),
    "best": ("SELECT VALUE AS worth FROM events WHERE TAKEN ORDER BY 1 DESC LIMIT 3", "SELECT worth FROM e ORDER BY 1 DESC LIMIT 3"),
    "joined": ("SELECT c.{label} AS label, sum(VALUE) AS total FROM events JOIN customers c ON c.{number} = events.{customer} WHERE TAKEN GROUP BY 1",
               "SELECT c.{label} AS label, sum(worth) AS total FROM e JOIN customers c ON c.{number} = e.customer GROUP BY 1"),
    "left_joined": ("SELECT c.{label} AS label, sum(VALUE) AS total FROM events "
                    "LEFT JOIN customers c ON c.{number} = events.{customer} WHERE TAKEN AND KNOWN GROUP BY 1",
                    "SELECT c.{label} AS label, sum(worth) AS total FROM e LEFT JOIN customers c ON c.{number} = e.customer "
                    "WHERE NOT needs_customer OR c.{label} <> 'x' GROUP BY 1"),
    "looked_up": ("SELECT c.{label} AS label, sum(VALUE) AS total FROM events "
                  "JOIN customers FOR SYSTEM_TIME AS OF events._append_time AS c ON c.{number} = events.{customer} WHERE TAKEN GROUP BY 1",
                  "SELECT _label AS label, sum(worth) AS total FROM e WHERE _label IS NOT NULL GROUP BY 1"),
}
OTHER_VIEWS = {
    "ranked": "SELECT shop, rank() OVER (ORDER BY total DESC) AS place FROM totals",
    "balances": "SELECT {tenant} AS tenant, sum({balance}) AS total, count(*) AS n FROM accounts GROUP BY 1",
}


class Streams:
    def __init__(self, pair: Pair) -> None:
        self.pair, self.chance = pair, pair.chance
        self.tables = {table.name: table for table in [
            Table("events", {"shop": "int", "customer": "int", "amount": "int", "placed": "timestamp", "remark": "text"},
                  options={"partitions": "1", "event_time": "placed", "lateness": "30 minutes", "retention": "30 days"}),
            Table("customers", {"number": "int", "label": "text"}, key=("number",)),
            Table("accounts", {"account": "int NOT NULL", "tenant": "int NOT NULL", "balance": "int"}, key=("account",)),
        ]}
        # No two of their columns ever get the same name.
        self.words = self.chance.sample(KEYWORDS, len(KEYWORDS))
        pair.names |= {role: self.free_word() for table in self.tables.values() for role in table.columns}
        self.logic = {name: [self.random_logic()] for name in ["totals", *self.chance.sample(sorted(SHAPES.keys() - {"totals"}), 4)]}
        # The next offset of the events, and the first one that the log still has.
        self.offset = self.first_kept = 0
        self.highest, self.earliest = BEGINNING, BEGINNING - timedelta(days=1)
        pair.real.execute("CREATE TABLE earliest AS SELECT timestamp '2000-01-01' AS at")
        for table in self.tables.values():
            assert pair.both(table.statement(pair), table.head(", _offset bigint, _label text" * (table.name == "events")))
        for name, logic in self.logic.items():
            assert pair.both(self.our_view(name, logic[0]), self.real_view(name, logic))
        for name, query in OTHER_VIEWS.items():
            assert pair.both(f"CREATE MATERIALIZED VIEW {name} AS {query}")
        pair.must(f"CREATE SINK export FROM totals WITH (connector = 'http', url = '{pair.server.url}/export', interval = '10 milliseconds')")

    def free_word(self) -> str:
        return self.words.pop() if self.words else f"column_{self.chance.getrandbits(32)}"

    def random_logic(self) -> Logic:
        return Logic(factor=self.chance.randint(1, 9), least=self.chance.randint(0, 6))

    def our_view(self, name: str, logic: Logic) -> str:
        query = SHAPES[name][0].replace("VALUE", f"events.{{amount}} * {logic.factor}").replace("TAKEN", f"events.{{amount}} > {logic.least}")
        query = query.replace("KNOWN", "c.{label} <> 'x'" if logic.needs_customer else "true")
        return f"CREATE MATERIALIZED VIEW {name} AS {query}"

    def real_view(self, name: str, logic: list[Logic]) -> str:
        value = " ".join(f"WHEN _offset >= {part.first} THEN {{amount}} * {part.factor}" for part in reversed(logic))
        taken = " ".join(f"WHEN _offset >= {part.first} THEN {{amount}} > {part.least}" for part in reversed(logic))
        needs = " ".join(f"WHEN _offset >= {part.first} THEN {part.needs_customer}" for part in reversed(logic))
        return (f"CREATE OR REPLACE VIEW {name} AS WITH e AS (SELECT {{shop}} AS shop, {{customer}} AS customer, _label, CASE {value} END AS worth, "
                f"CASE {needs} END AS needs_customer, date_trunc('hour', {{placed}}) AS window_start "
                f"FROM events WHERE CASE {taken} END) {SHAPES[name][1]}")

    def write(self) -> None:
        self.write_customers()
        self.write_accounts()
        self.push_events()

    def write_customers(self) -> None:
        number, label = self.chance.randint(1, 4), self.chance.choice("xyz")
        if self.chance.random() < 0.2:
            self.pair.both(f"DELETE FROM customers WHERE {{number}} = {number}")
        else:
            self.pair.both(f"INSERT INTO customers ({{number}}, {{label}}) VALUES ({number}, '{label}') "
                           f"ON CONFLICT ({{number}}) DO UPDATE SET {{label}} = '{label}'")

    def write_accounts(self) -> None:
        for _ in range(3):
            account, tenant, balance = self.chance.randint(1, 6), self.chance.randint(1, 3), self.chance.randint(1, 99)
            # An UPDATE of one row cannot depend on the order in which rows are checked.
            self.pair.both(self.chance.choices([
                f"INSERT INTO accounts ({{account}}, {{tenant}}, {{balance}}) VALUES ({account}, {tenant}, {balance})",
                f"UPDATE accounts SET {{tenant}} = {tenant % 3 + 1}, {{balance}} = {balance} WHERE {{account}} = {account} AND {{tenant}} = {tenant}",
                f"DELETE FROM accounts WHERE {{account}} = {account}",
            ], [3, 3, 1])[0])

    def push_events(self) -> None:
        """Some are late. The last one has the highest time so far, so the watermark is that of the present lateness."""
        table, names = self.tables["events"], self.pair.names
        lateness = timedelta(minutes=int(table.options["lateness"].split()[0]))
        records: list[dict[str, object]] = []
        for minutes in [self.chance.randint(-100, 40) for _ in range(3)] + [self.chance.randint(0, 40)]:
            placed = self.highest + timedelta(minutes=minutes)
            values = {role: self.chance.randint(1, 20 if role == "amount" else 4) for role, kind in table.columns.items() if "int" in kind}
            records.append({names[role]: value for role, value in values.items()} | {names["placed"]: str(placed)})
            if self.offset:
                self.earliest = max(self.earliest, self.highest - lateness)
            if placed >= self.earliest:
                self.highest = max(self.highest, placed) if self.offset else placed
                columns = "".join(f"{{{role}}}, " for role in values)
                self.pair.real.execute(self.pair.spelled(
                    f"INSERT INTO events ({columns}{{placed}}, _offset, _label) VALUES ({''.join(f'{value}, ' for value in values.values())}'{placed}', "
                    f"{self.offset}, (SELECT {{label}} FROM customers WHERE {{number}} = {values['customer']}))"))
            self.offset += 1
        self.earliest = max(self.earliest, self.highest - lateness)
        self.pair.real.execute("UPDATE earliest SET at = %s", [self.earliest])
        self.pair.say(f"push {records}")
        self.pair.node.sql("SELECT 1 FROM totals", after=self.pair.node.append("events", records)["token"])

    def compare(self) -> None:
        for name in ["customers", "accounts", *self.logic, *OTHER_VIEWS]:
            self.pair.compare(name)
        columns = ", ".join("{" + role + "}" for role in self.tables["events"].columns)
        self.pair.compare("events", f"SELECT {columns} FROM events WHERE _offset >= {self.first_kept}")
        self.pair.compare_target("totals", key="shop")
