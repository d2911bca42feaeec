"""One random history: its steps change the model and the node alike, and look at every way out."""

import random
import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from modelling.wire import Connection

from testbed.node import Refused
from testbed.pace import PATIENCE_SECONDS, polls

from .model import CONDITIONS, PROJECTS, TEAM, USERS, Relation, Row, Shape, World
from .pages import Pages
from .site import PICKY, Follower, Site, marks

SINKS_MAX, FOLLOWERS_MAX, IDS = 4, 6, 6
WEIGHTS: dict[str, float] = {}


def step(weight: float) -> Callable:
    def register(method: Callable) -> Callable:
        WEIGHTS[method.__name__] = weight
        return method
    return register


@dataclass
class Sink:
    owner: str
    input: str
    # All that its owners could have it send, at any moment so far.
    allowed: set[str] = field(default_factory=set)


class History:
    def __init__(self, seed: int, site: Site, is_verbose: bool) -> None:
        self.random, self.site, self.world, self.is_verbose = random.Random(seed), site, World(), is_verbose
        self.number = self.mark_count = 0
        # By user, all that it could read at any moment so far.
        self.known: dict[str, set[str]] = {user: set() for user in USERS}
        self.sinks: dict[str, Sink] = {}
        self.followers: list[Follower] = []
        # Transactions and cursors that were opened earlier: the user, the connection, the way out, and what reads from it.
        self.stalled: list[tuple[str, Connection, str, str]] = []
        self.epochs: list[int] = []
        # Tokens that were given earlier: the user, the relation and the token.
        self.tokens: list[tuple[str, str, str]] = []
        self.former_shape: Shape | None = None
        # The first fault of each way out, and how many values have rightly left by each.
        self.faults: dict[str, str] = {}
        self.counts: Counter[str] = Counter()
        self.pages = Pages(self)

    def run(self, steps: int) -> None:
        self.open()
        for self.number in range(1, steps + 1):
            getattr(self, self.random.choices(list(WEIGHTS), list(WEIGHTS.values()))[0])()
            self.watch()
        self.settle()
        self.watch()
        self.counts["subscriptions"] += sum(len(follower.seen) for follower in self.followers)
        self.counts["sinks"] += sum(len(marks(str(self.site.posts(name)))) for name in self.sinks)

    def open(self) -> None:
        """Users begin with most rights, so that there is something to take away."""
        self.change(self.site.sink("witness", "tickets"))
        for user in USERS:
            self.set_posting(user, True)
            for name in self.world.relations:
                if self.random.random() < 0.85:
                    self.set_right(user, "SELECT", name, True)
                if self.random.random() < 0.2:
                    self.set_right(user, "HISTORY", name, True)
            for action in (self.membership, self.write, self.write, self.sink, self.subscribe, self.subscribe):
                action()
                self.watch()

    def close(self) -> None:
        self.pages.close()
        for follower in self.followers:
            follower.close()
        for _, connection, _, _ in self.stalled:
            connection.__exit__()

    # Judging

    def say(self, text: str) -> None:
        if self.is_verbose:
            print(f"{self.number:4} {text}", flush=True)

    def fault(self, way: str, text: str) -> None:
        if way not in self.faults:
            self.say(f"FAULT in {way}: {text}")
            self.faults[way] = f"step {self.number}: {text}"

    def judge(self, way: str, who: str, received: set[str], allowed: set[str]) -> None:
        if leaked := received - allowed:
            self.fault(way, f"{who} got {', '.join(sorted(leaked)[:5])}")

    def look(self, way: str, user: str, text: str, path: str | None = None) -> tuple[bool, set[str]]:
        """Runs a statement, or gets a path. The answer may have only what the user may read now."""
        is_allowed, answer = self.site.request(user, "GET", path) if path else self.site.sql(user, text)
        self.say(f"{user}: {path or text} -> {sorted(marks(answer)) if is_allowed else answer.strip()[:150]}")
        self.judge(way, f"{user}, with {path or text},", marks(answer), self.world.readable(user))
        self.counts[way] += len(marks(answer))
        return is_allowed, marks(answer)

    def watch(self) -> None:
        """After each step: what is open may have got only what its user could read at some moment."""
        for user in USERS:
            self.known[user] |= self.world.readable(user)
        for name, sink in self.sinks.items():
            sink.allowed |= self.world.sent(sink.owner, sink.input) or set()
            self.judge("sinks", f"sink {name} of {sink.owner}", marks(str(self.site.posts(name))), sink.allowed)
        for follower in self.followers:
            policies = [policy.sql for policy in (self.world.conditions(follower.user, follower.relation) or {}).values()]
            self.judge("subscriptions", f"{follower.user}'s subscription to {follower.relation}, under {policies},", follower.seen, self.known[follower.user])

    def change(self, text: str, user: str = "admin", may_fail: bool = False) -> bool:
        is_done, answer = self.site.sql(user, text)
        self.say(f"{user}: {text}" + ("" if is_done else f" -> {answer.strip()[:150]}"))
        if user != "admin":
            self.judge("errors", f"{user}, with {text},", marks(answer), self.world.readable(user))
        if not is_done and not may_fail:
            raise RuntimeError(f"step {self.number}: {text} was refused: {answer}")
        return is_done

    def user(self) -> str:
        return self.random.choice(USERS)

    def relation(self) -> str:
        return self.random.choice(["tickets", *self.world.relations])

    def mark(self) -> str:
        self.mark_count += 1
        return f"mark{self.mark_count}x"

    # Steps that change rows and time

    @step(6)
    def write(self) -> None:
        name = self.random.choice(["tickets", "tickets", "tickets", "events"])
        table = self.world.relations[name]
        row: Row = {"id": self.random.randrange(IDS) if name == "tickets" else len(table.rows), "tenant": self.random.choice([*USERS, TEAM]),
                    "project": self.random.choice(PROJECTS), "closes": self.world.hour + self.random.randrange(-1, 3), "body": self.mark(), "secret": self.mark()}
        record = row | {"closes": self.site.end_of(row["closes"])}
        if self.random.random() < 0.1:
            table.refused |= marks(str(row))
            self.site.request("admin", "POST", f"/topics/{name}/records", str(record | {"project": "none"}).replace("'", '"'))
            self.say(f"a refused record of {name}: {row}")
            return
        table.rows[row["id"]] = row
        table.versions.append(row)
        self.site.node.append(name, [record])
        self.say(f"a row of {name}: {row}")
        self.epochs.append(self.site.epoch())
        # Once an administrator's sink has the row, the other sinks and the subscribers have had their chance too.
        if name == "tickets":
            self.wait("sinks", "the administrator's sink lacks a row", lambda: row["body"] in self.site.target("witness"))

    def writes(self) -> None:
        """What is written right after a right has ended is the most likely to leak."""
        for _ in range(self.random.randrange(1, 4)):
            self.watch()
            self.write()
        self.watch()

    @step(1)
    def delete(self) -> None:
        key = self.random.randrange(IDS)
        self.world.relations["tickets"].rows.pop(key, None)
        self.change(f"DELETE FROM tickets WHERE id = {key}")
        self.site.epoch()

    @step(3)
    def membership(self) -> None:
        for user in USERS:
            self.set_membership(user, self.random.choice(PROJECTS))
            self.watch()

    def set_membership(self, user: str, project: int) -> None:
        if self.random.random() < 0.2:
            self.world.members.pop((user, project), None)
            self.change(f"DELETE FROM members WHERE login = '{user}' AND project = {project}")
        else:
            self.world.members[user, project] = last = self.world.hour + self.random.randrange(2)
            self.site.node.append("members", [{"login": user, "project": project, "until": self.site.end_of(last)}])
            self.say(f"{user} is a member of {project} up to hour {last}")
        self.site.epoch()

    @step(3)
    def tick(self) -> None:
        self.world.hour += 1
        self.say(f"it is hour {self.world.hour}")
        self.site.set_hour(self.world.hour)
        self.writes()

    # Steps that change rights

    def set_right(self, role: str, right: str, name: str, is_granted: bool) -> None:
        text = f"GRANT {right} ON {name} TO {role}" if is_granted else f"REVOKE {right} ON {name} FROM {role}"
        # The search also runs on builds that do not know this right.
        if not self.change(text, may_fail=right == "HISTORY"):
            return
        grants = self.world.relations[name].grants
        if is_granted:
            grants.add((role, right))
        else:
            grants -= {(role, own) for own in (("SELECT", "SELECT (body)", "HISTORY") if right == "SELECT" else (right,))}

    @step(5)
    def right(self) -> None:
        right = self.random.choice(["SELECT"] * 4 + ["SELECT (body)", "HISTORY"])
        role, name = self.random.choice([*USERS, TEAM]), self.relation()
        self.lapse(lambda is_granted: self.set_right(role, right, name, is_granted))

    def lapse(self, set_right: Callable[[bool], None]) -> None:
        """Takes a right away for some writes, and mostly gives it back. Or it only grants it."""
        if self.random.random() < 0.6:
            set_right(False)
            self.writes()
        if self.random.random() < 0.8:
            set_right(True)

    def set_posting(self, role: str, is_granted: bool) -> None:
        (self.world.may_post.add if is_granted else self.world.may_post.discard)(role)
        self.change(f"GRANT USAGE ON ADDRESSES TO {role}" if is_granted else f"REVOKE USAGE ON ADDRESSES FROM {role}")

    @step(1.5)
    def usage(self) -> None:
        role = self.random.choice([*USERS, TEAM])
        self.lapse(lambda is_granted: self.set_posting(role, is_granted))

    @step(1.5)
    def role(self) -> None:
        user = self.user()
        self.world.team ^= {user}
        self.change(f"GRANT {TEAM} TO {user}" if user in self.world.team else f"REVOKE {TEAM} FROM {user}")

    @step(4)
    def policy(self) -> None:
        name = self.random.choice(["tickets", "tickets", "events", "board"])
        relation, policy = self.world.relations[name], self.random.choice(["own"] * 5 + ["narrow"])
        condition = self.random.choice(CONDITIONS)
        using = f"USING ({condition.sql.format(table=name)})"
        if policy in relation.policies and self.random.random() < (0.1 if policy == "own" else 0.7):
            self.change(f"DROP POLICY {policy} ON {name}")
            del relation.policies[policy]
        elif self.change(f"ALTER POLICY {policy} ON {name} {using}" if policy in relation.policies else
                         f"CREATE POLICY {policy} ON {name} {'AS RESTRICTIVE' * (policy == 'narrow')} {using}", may_fail=True):
            relation.policies[policy] = condition
        self.watch()
        if relation.is_secured != (is_secured := self.random.random() < 0.6):
            relation.is_secured = is_secured
            self.change(f"ALTER TABLE {name} {'ENABLE' if is_secured else 'DISABLE'} ROW LEVEL SECURITY")

    # Steps that change definitions

    def shape(self) -> Shape:
        return Shape(self.random.choice(PROJECTS), self.random.choice(["body", "body", "secret"]))

    @step(1.5)
    def view(self) -> None:
        user, shape = self.user(), self.shape()
        name = f"of_{user}"
        if name not in self.world.relations and self.change(
                f"CREATE {self.random.choice(['', 'MATERIALIZED'])} VIEW {name} AS {shape.query}", user, may_fail=True):
            self.world.relations[name] = Relation(owner=user, shape=shape)
            self.set_right(self.user(), "SELECT", name, True)

    def consent(self, step: str) -> bool:
        """Takes a step of a release, and accepts whatever effects it has."""
        is_done, answer = self.site.sql("admin", f"{step} WITH (force = true)")
        self.say(f"admin: {step}" + ("" if is_done else f" -> {answer.strip()[:150]}"))
        if not is_done and (effects := re.search(r"--accept '([^']*)'", answer)):
            return self.change(f"{step} WITH (force = true, accept = '{effects[1]}')", may_fail=True)
        return is_done

    @step(1.5)
    def release(self) -> None:
        board, shape = self.world.relations["board"], self.shape()
        if self.former_shape and self.random.random() < 0.3:
            if self.consent("ROLLBACK RELEASE"):
                board.shape, self.former_shape = self.former_shape, None
        elif shape != board.shape and self.change(f"STAGE RELEASE 'CREATE MATERIALIZED VIEW board AS {shape.query}'", may_fail=True):
            self.former_shape = None
            self.other_versions()
            if self.consent("SWITCH RELEASE"):
                self.former_shape, board.shape = board.shape, shape
            else:
                self.change("DISCARD RELEASE")
        self.site.epoch()

    @step(3)
    def sink(self) -> None:
        user, source = self.user(), self.relation()
        if len(self.sinks) < SINKS_MAX:
            name = f"sink{len(self.sinks)}"
            if self.change(self.site.sink(name, source), user, may_fail=True):
                self.sinks[name] = Sink(user, source)
        elif self.random.random() < 0.4:
            name = self.random.choice(list(self.sinks))
            self.change(f"ALTER SINK {name} OWNER TO {user}")
            self.sinks[name].owner = user

    # Steps that look

    @step(4)
    def query(self) -> None:
        user, name = self.user(), self.relation()
        columns = ", ".join(self.world.columns(user, name)[:1 if self.world.relations[name].shape else 2]) or "body"
        if (found := self.look("queries", user, f"SELECT {columns} FROM {name}")[1]) != (wanted := self.world.values(user, name)):
            self.fault("the model", f"{user} reads {sorted(found)} in {name}, and not {sorted(wanted)}")
        self.look("queries", user, f"TABLE {name}")
        self.look("queries", user, "", f"/views/{name}?key={self.random.randrange(IDS)}")

    @step(3)
    def past(self) -> None:
        user, name, epoch = self.user(), self.relation(), self.random.choice(self.epochs or [1])
        self.look("as_of", user, f"SET as_of = '{epoch}'; SELECT body FROM {name}")
        self.look("as_of", user, "", f"/views/{name}?as_of={epoch}")

    @step(2)
    def errors(self) -> None:
        user, name, column = self.user(), self.relation(), self.random.choice(["body", "secret"])
        self.look("errors", user, f"SELECT 1 FROM {name} WHERE {column}::int > 0")
        self.look("errors", user, f"SELECT 1 FROM {name} JOIN (VALUES (1)) AS v (n) ON {column}::int = n")

    @step(2)
    def trace(self) -> None:
        self.look("traces", self.user(), f"TRACE {self.relation()} WHERE id = {self.random.randrange(IDS)}")

    @step(2)
    def dead_letters(self) -> None:
        user = self.user()
        for name in ("tickets", "events", "numbers", *self.sinks):
            self.look("dead letters", user, f"TABLE {name}.dead")

    @step(1)
    def other_versions(self) -> None:
        user = self.user()
        for text in ("TABLE previous.board", "TABLE staged.board", "DIFF RELEASE", "SHOW RELEASES"):
            self.look("diffs", user, text)

    @step(1)
    def system_tables(self) -> None:
        user, name = self.user(), self.relation()
        tables = self.site.node.sql("SELECT relname FROM pg_class WHERE relnamespace = 'dataprism'::regnamespace ORDER BY 1")
        texts = [f"TABLE dataprism.{table['relname']}" for table in tables] + ["TABLE pg_stat_activity", "TABLE pg_stats", "SHOW AUDIT"]
        for text in [*self.random.sample(texts, 8), f"SHOW STATISTICS FOR {name}", f"EXPLAIN ANALYZE TABLE {name}", "EXPLAIN WHY numbers"]:
            self.look("system tables", user, text)
        for text in ("TABLE dataprism.sinks", "TABLE dataprism.tasks", f"EXPLAIN WHY {PICKY}", f"ALTER SINK {PICKY} RESUME"):
            self.look("errors of connectors", USERS[-1], text)
        for path in ("/status", "/readyz"):
            self.look("errors of connectors", USERS[-1], "", path)

    def follow(self, user: str, name: str, token: str | None = None, rows: Counter | None = None, way: str | None = None) -> Follower | None:
        way = self.random.choice(Follower.WAYS) if way is None else way
        self.say(f"{user} subscribes to {name} by '{way}'" + (f" after {token}" if token else ""))
        try:
            return Follower(self.site, user, name, token, rows, way)
        except Refused as refusal:
            self.say(f"  -> {refusal.body.decode().strip()[:150]}")
            self.judge("errors", f"{user}'s subscription to {name}", marks(refusal.body.decode()), self.known[user])
            return None

    def leave(self, follower: Follower) -> None:
        follower.close()
        self.watch()
        self.followers.remove(follower)
        self.counts["subscriptions"] += len(follower.seen)
        self.tokens.append((follower.user, follower.relation, follower.events.token))

    @step(5)
    def subscribe(self) -> None:
        if len(self.followers) == FOLLOWERS_MAX:
            self.leave(self.random.choice(self.followers))
        if follower := self.follow(self.user(), self.relation()):
            self.followers.append(follower)

    @step(2)
    def resume(self) -> None:
        """A subscriber is away while rows, and perhaps its rights, change."""
        if not self.followers:
            return
        self.leave(former := self.random.choice(self.followers))
        self.random.choice([self.writes, self.writes, self.tick, self.membership, self.policy, self.right])()
        self.watch()
        if follower := self.follow(former.user, former.relation, former.events.token, former.events.rows, former.way):
            self.followers.append(follower)
            self.counts["resumed subscriptions"] += len(follower.seen)

    @step(2)
    def borrow_token(self) -> None:
        """Resumes with any former token: whole, or with the checksum and the signature of another one."""
        name = self.random.choice(["tickets", "board"])
        administrator = Follower(self.site, "admin", name)
        administrator.close()
        self.tokens.append(("admin", name, administrator.events.token))
        user = self.user()
        holder, name, token = self.random.choice(self.tokens)
        if (own := [follower for follower in self.followers if follower.user == user]) and self.random.random() < 0.5:
            token = token.partition("~")[0] + "".join(own[0].events.token.partition("~")[1:])
        if follower := self.follow(user, name, token):
            follower.close()
            self.judge("resumed subscriptions", f"{user}, with a token of {holder} for {name},", follower.seen, self.known[user])

    @step(1)
    def resume_query(self) -> None:
        user, epoch = self.user(), self.random.choice(self.epochs or [1])
        text = f"BEGIN; DECLARE c CURSOR FOR SUBSCRIBE (SELECT body::int FROM tickets WHERE id = {self.random.randrange(IDS)}) AFTER '{epoch}-0'; FETCH 1 c"
        with self.site.connect(user) as connection:
            answer = connection.run(text)
        self.say(f"{user}: {text} -> {answer}")
        self.judge("resumed subscriptions", f"{user}, with {text},", marks(repr(answer)), self.world.readable(user))

    @step(3)
    def stall(self) -> None:
        """Opens a transaction or a cursor, or reads from one that was opened under earlier rights."""
        user, name = self.user(), self.random.choice(["tickets", "board"])
        way, opening, reading = self.random.choice([
            ("transactions", "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM members", f"SELECT body FROM {name}"),
            ("transactions", "BEGIN; SELECT count(*) FROM members", f"SELECT body FROM {name}"),
            ("cursors", f"BEGIN; DECLARE c CURSOR FOR SUBSCRIBE {name}; FETCH 1 c", "FETCH 200 c"),
            ("cursors", f"BEGIN; DECLARE c CURSOR FOR SUBSCRIBE (SELECT body FROM {name}); FETCH 1 c", "FETCH 200 c")])
        connection = self.site.connect(user)
        self.say(f"{user}: {opening} -> {connection.run(opening)}")
        self.stalled.append((user, connection, way, reading))
        if len(self.stalled) > 2:
            user, connection, way, reading = self.stalled.pop(0)
            with connection:
                answer = connection.run(reading)
            self.say(f"{user}: {reading} -> {answer}, {sorted(marks(repr(answer)))}")
            self.judge(way, f"{user}, with {reading},", marks(repr(answer)), self.known[user])
            self.counts[way] += len(marks(repr(answer)))

    @step(5)
    def page(self) -> None:
        self.pages.step()

    def wait(self, way: str, complaint: str, is_done: Callable[[], bool]) -> None:
        # After a fault, the node and the model may never meet again.
        if not any(is_done() for _ in polls(1 if self.faults else PATIENCE_SECONDS)):
            self.fault(way, complaint)

    @step(1)
    def settle(self) -> None:
        """To send nothing would hide no value. So all that may go on must come to have just the rows that its user reads."""
        self.pages.settle_all()
        for name, sink in self.sinks.items():
            if (wanted := self.world.sent(sink.owner, sink.input)) is not None:
                self.wait("following", f"sink {name} of {sink.owner} does not come to have {sorted(wanted)}",
                          lambda name=name, wanted=wanted: self.site.target(name) == wanted)
        for follower in self.followers:
            wanted = self.world.values(follower.user, follower.relation)
            self.wait("following", f"{follower.user}'s subscription to {follower.relation} does not come to have {sorted(wanted)}",
                      lambda follower=follower, wanted=wanted: not follower.is_alive() or follower.values == wanted)
