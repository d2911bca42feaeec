"""One random history of changes. After each step, all tables and views must have the rows that PostgreSQL has."""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace

import psycopg

from testbed.pace import polls

from .documents import Documents
from .pair import ZONES, Fault, Pair, literal, read
from .streams import Streams, Table

WEIGHTS: dict[str, float] = {}
KEYS = [("account",), ("tenant", "account"), ("account", "tenant")]


def step(weight: float) -> Callable:
    def register(method: Callable) -> Callable:
        WEIGHTS[method.__name__] = weight
        return method
    return register


class History:
    def __init__(self, pair: Pair, only: list[str] | None) -> None:
        self.pair, self.chance = pair, pair.chance
        # A history with only some kinds of steps goes deeper into them, and is not ended by a fault of another kind.
        self.weights = {name: weight for name, weight in WEIGHTS.items() if self.chance.random() < 0.6} or WEIGHTS
        if only:
            self.weights = {name: WEIGHTS[name] for name in only}
        # For the same reason, some histories stay in UTC.
        self.session_zones = ZONES if self.chance.random() < 0.7 else ["UTC"]
        self.counts: Counter[str] = Counter()
        # By view of `t`, the time zone in which it computes.
        self.zones: dict[str, str] = {}
        self.step_name = "the set-up"

    def run(self, steps: int) -> None:
        self.pair.set_zone(self.chance.choice(self.session_zones))
        self.documents, self.streams = Documents(self.pair, self.zones), Streams(self.pair)
        for _ in range(3):
            self.streams.write()
        self.compare()
        for number in range(1, steps + 1):
            name = self.chance.choices(list(self.weights), list(self.weights.values()))[0]
            self.step_name = f"step {number} ({name})"
            self.pair.say(f"-- {self.step_name}")
            self.pair.set_zone(self.chance.choice(self.session_zones))
            getattr(self, name)()
            self.counts[name] += 1
            self.compare()
            self.documents.write()
            self.streams.write()
        self.step_name = "the end"
        self.compare()
        self.verify()

    def compare(self) -> None:
        zone = self.pair.zone
        self.pair.compare("t")
        self.streams.compare()
        for name, own in self.zones.items():
            if own != self.pair.zone:
                self.pair.set_zone(own)
            self.pair.compare(name)
        self.pair.set_zone(zone)

    def offers_a_way(self, error: psycopg.Error) -> bool:
        """A change that needs deleted records may be refused, if the error says what can be accepted."""
        return self.streams.first_kept > 0 and any(kind in f"{error} {error.diag.message_hint}" for kind in ("from-now:", "history:"))

    def release(self, text: str, real: str, accept: str = "", may_refuse: Callable[[psycopg.Error], bool] | None = None) -> bool:
        """Releases one CREATE statement as a pipeline file would."""
        options = f" WITH (accept = '{accept}')" if accept else ""
        if self.pair.both(f"APPLY RELEASE {literal(self.pair.spelled(text))}{options}", real, may_refuse):
            return True
        # A release that is blocked stays staged.
        self.pair.only_ours("DISCARD RELEASE")
        return False

    def maybe_roll_back(self, real: Callable[[], str], accept: str = "") -> bool:
        """Ends the release that was just switched, after some writes and maybe a kill. Returns whether it was rolled back."""
        self.compare()
        self.streams.write()
        if "kill" in self.weights and self.chance.random() < 0.3:
            self.kill()
        options = f" WITH (accept = '{accept}')" if accept else ""
        is_back = self.chance.random() < 0.4 and self.pair.both(f"ROLLBACK RELEASE{options}", real())
        self.counts["rollback"] += is_back
        if self.chance.random() < 0.7 and (refusal := self.pair.only_ours("FINISH RELEASE")):
            # A sink needs its former input until a snapshot has the new one, and the refusal says to make that snapshot.
            if "to take back the rows of its former input" in str(refusal):
                self.snapshot()
            self.pair.must("FINISH RELEASE")
        return is_back

    def change_table(self, new: Table, statement: str, real: str, undo: str, accept: str = "", accept_undo: str = "") -> None:
        """Changes a table by a statement or by a release, which may be rolled back. `real` and `undo` do the same in PostgreSQL."""
        old = self.streams.tables[new.name]
        if self.chance.random() < 0.5:
            if self.pair.both(statement, real):
                self.streams.tables[new.name] = new
        elif self.release(new.statement(self.pair), real, accept):
            self.streams.tables[new.name] = new
            if self.maybe_roll_back(lambda: undo, accept_undo):
                self.streams.tables[new.name] = old

    def any_table(self) -> Table:
        return self.chance.choice(list(self.streams.tables.values()))

    def without_views(self, statement: str) -> str:
        """PostgreSQL changes no type that a view reads, so there the views are dropped and created again."""
        views = self.pair.real.execute("SELECT relname, pg_get_viewdef(oid) FROM pg_class WHERE relkind = 'v' "
                                       "AND relnamespace = 'public'::regnamespace ORDER BY oid").fetchall()
        return f"DROP VIEW {', '.join(name for name, _ in views)}; {statement}; " + " ".join(f"CREATE VIEW {name} AS {query}" for name, query in views)

    @step(3)
    def rename_in_documents(self) -> None:
        self.documents.rename()

    @step(1)
    def add_to_documents(self) -> None:
        self.documents.add()

    @step(1)
    def drop_from_documents(self) -> None:
        self.documents.drop()

    @step(1)
    def convert_time(self) -> None:
        """The rows are converted in the zone of the session."""
        if "due" in self.documents.roles:
            statement = f"ALTER TABLE t ALTER {{due}} DROP DEFAULT, ALTER {{due}} TYPE {self.chance.choice(['timestamp', 'timestamptz'])}"
            self.pair.both(statement, self.without_views(statement))

    @step(2)
    def rename(self) -> None:
        table = self.any_table()
        role, word = self.chance.choice(sorted(table.columns)), self.streams.free_word()
        assert self.pair.both(f'ALTER TABLE {table.name} RENAME COLUMN {{{role}}} TO "{word}"')
        self.pair.names[role] = word

    @step(3)
    def add_column(self) -> None:
        table, role, word = self.any_table(), f"added{len(self.pair.names)}", self.streams.free_word()
        kind = self.chance.choice(["int", "int DEFAULT 7", "text DEFAULT 'none'", "int NOT NULL DEFAULT 3"])
        self.pair.names[role] = word
        statement = f"ALTER TABLE {table.name} ADD COLUMN {{{role}}} {kind}"
        self.change_table(replace(table, columns=table.columns | {role: kind}), statement, statement,
                          undo=f"ALTER TABLE {table.name} DROP COLUMN {{{role}}}", accept_undo=f"drop:{table.name}.{word}")

    @step(1)
    def drop_column(self) -> None:
        table = self.any_table()
        if unread := [role for role in table.columns if role == "remark" or role.startswith("added")]:
            role = self.chance.choice(unread)
            assert self.pair.both(f"ALTER TABLE {table.name} DROP COLUMN {{{role}}}")
            self.streams.tables[table.name] = replace(table, columns={other: kind for other, kind in table.columns.items() if other != role})

    @step(1)
    def widen(self) -> None:
        name, role = self.chance.choice([("events", "amount"), ("events", "shop"), ("accounts", "balance"), ("accounts", "account")])
        table, statement = self.streams.tables[name], f"ALTER TABLE {name} ALTER COLUMN {{{role}}} TYPE bigint"
        if table.columns[role].startswith("int") and self.pair.both(statement, self.without_views(statement), self.offers_a_way):
            self.streams.tables[name] = replace(table, columns=table.columns | {role: "big" + table.columns[role]})

    @step(2)
    def change_key(self) -> None:
        old = self.streams.tables["accounts"]
        new = replace(old, key=self.chance.choice([key for key in KEYS if key != old.key]))
        statement, undo = (f"ALTER TABLE accounts DROP CONSTRAINT accounts_pkey, ADD PRIMARY KEY ({table.key_list})" for table in (new, old))
        self.change_table(new, statement, statement, undo)

    @step(2)
    def change_retention(self) -> None:
        old = self.streams.tables["events"]
        days = self.chance.choice([text for text in ("20 days", "30 days", "40 days") if text != old.options["retention"]])
        self.change_table(old.with_options(retention=days), f"ALTER TABLE events SET (retention = '{days}')", "SELECT", "SELECT",
                          accept="retention:events", accept_undo="retention:events")

    @step(2)
    def change_lateness(self) -> None:
        old = self.streams.tables["events"]
        minutes = self.chance.choice([text for text in ("5 minutes", "30 minutes", "90 minutes") if text != old.options["lateness"]])
        self.change_table(old.with_options(lateness=minutes), f"ALTER TABLE events SET (lateness = '{minutes}')", "SELECT", "SELECT")
        self.streams.push_events()

    @step(1)
    def release_the_same(self) -> None:
        """The same definition, with its options in another order and its names spelled otherwise."""
        text = self.pair.spelled(self.any_table().statement(self.pair))
        outcome = read(self.pair.ours, f"APPLY RELEASE {literal(text)}")
        self.pair.say(f"APPLY RELEASE {literal(text)}\n      -> {outcome}")
        if "'unchanged'" not in str(outcome):
            raise Fault(f"an equal definition is a change: {text}\n    {outcome}")

    @step(4)
    def replace_view(self) -> None:
        streams = self.streams
        name = self.chance.choice(sorted(streams.logic))
        old, new = streams.logic[name], streams.random_logic()
        if (new.factor, new.least) == (old[-1].factor, old[-1].least):
            return
        is_from_now = self.chance.random() < 0.5
        logic = [*old, replace(new, first=streams.offset)] if is_from_now else [new]
        text, real, accept = streams.our_view(name, new), streams.real_view(name, logic), f"from-now:{name}" * is_from_now
        may_refuse = None if is_from_now else self.offers_a_way
        if self.chance.random() < 0.5:
            self.pair.must(f"SET accept = '{accept}'" if accept else "RESET accept")
            if self.pair.both(text.replace("CREATE", "CREATE OR REPLACE"), real, may_refuse):
                streams.logic[name] = logic
            self.pair.must("RESET accept")
        elif self.release(text, real, accept, may_refuse):
            streams.logic[name] = old if self.maybe_roll_back(lambda: streams.real_view(name, old)) else logic
        self.counts["from now on"] += is_from_now

    @step(2)
    def trim(self) -> None:
        """Lets a retention delete all records that are there. A release that can be rolled back would keep the former retention."""
        while not self.pair.only_ours("FINISH RELEASE"):
            pass
        for name in self.streams.tables:
            self.pair.must(f"ALTER TABLE {name} SET (retention = '1 second')")
        for _ in polls(pause=0.5):
            self.snapshot()
            if self.pair.node.sql("SELECT count(*) AS n FROM events") == [{"n": 0}]:
                break
        else:
            raise Fault("no trim: the retention deletes nothing")
        self.streams.first_kept = self.streams.offset
        for name, table in self.streams.tables.items():
            self.streams.tables[name] = table.with_options(retention="30 days")
            self.pair.must(f"ALTER TABLE {name} SET (retention = '30 days')")

    @step(1)
    def snapshot(self) -> None:
        self.pair.node.request("POST", "/admin/v1/snapshots/create")

    @step(2)
    def kill(self) -> None:
        self.pair.say("kill -9")
        self.pair.node.kill()
        self.pair.ours.close()
        self.pair.start()

    @step(1)
    def verify(self) -> None:
        rows = self.pair.node.sql(f"VERIFY {', '.join(self.streams.logic)}, ranked, balances")
        self.pair.say(f"VERIFY: {rows}")
        # After a trim, a new view can be checked only from a snapshot that has it.
        if different := [row for row in rows if row["result"] != "equal" and "no snapshot has the view yet" not in str(row["note"])]:
            raise Fault(f"VERIFY finds a difference: {different}")
