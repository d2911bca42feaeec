"""Live queries: whom a change wakes, which queries can be live, and how subscribers come back. Costs are counted, not timed."""

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from types import SimpleNamespace
from urllib.parse import quote

import psycopg
import pytest
from users import User

from testbed.events import Ended, Events
from testbed.node import Node, Refused
from testbed.postgres_client import address, connect
from testbed.support import Bare, Cluster, until

pytestmark = pytest.mark.seconds(10)
PROJECTS = 12
SCHEMA = f"""
CREATE TABLE tasks (id int PRIMARY KEY, project int, owner text, title text);
CREATE TABLE members (login text, project int, PRIMARY KEY (login, project));
INSERT INTO tasks SELECT i, i % {PROJECTS}, 'u' || i % {PROJECTS}, 'task ' || i FROM generate_series(0, {10 * PROJECTS - 1}) i;
INSERT INTO members SELECT 'u' || i, i FROM generate_series(0, {PROJECTS - 1}) i"""
OF_MEMBER = "project IN (SELECT project FROM members WHERE login = current_user)"


class Tracker:
    """User `u3` is a member of project 3, which has the tasks 3, 15, 27 and so on."""

    def __init__(self, node: Node, stack: ExitStack, policy: str = OF_MEMBER) -> None:
        self.node, self.stack = node, stack
        node.sql(f"""{SCHEMA}; CREATE ROLE people; GRANT SELECT ON tasks, members TO people;
            CREATE POLICY own ON tasks USING ({policy}); ALTER TABLE tasks ENABLE ROW LEVEL SECURITY;
            CREATE USER u0 IN ROLE people""")
        self.admin = User.keeper(node)
        self.tokens = {"admin": self.admin.authorization.split()[1]}
        node.token = self.tokens["admin"]

    def login(self, user: int | str, node: Node | None = None) -> SimpleNamespace:
        name = user if user == "admin" else f"u{user}"
        if name not in self.tokens:
            made = self.admin.sql(f"CREATE USER {name} IN ROLE people; " * bool(user) + f"CREATE TOKEN FOR {name}")
            self.tokens[name] = made[-1]["token"]
        return SimpleNamespace(host=(node or self.node).host, port=(node or self.node).port, token=self.tokens[name])

    def follow(self, user: int | str, subject: str, query: str = "", node: Node | None = None, **options: object) -> Events:
        """A subscription that has got its first event. The subject is a relation or a query."""
        statement = f"SUBSCRIBE TO ({subject})" if " " in subject and "SUBSCRIBE" not in subject else subject
        events = self.stack.enter_context(Events(self.login(user, node), statement, query, **options))
        events.first = events.next()
        return events

    def rows(self, user: int | str, query: str) -> Counter:
        return Counter(tuple(row.values()) for row in User.bearing(self.node, self.login(user).token).sql(query))

    def metric(self, name: str) -> int:
        return int(re.search(rf"^dataprism_{name} (\d+)", self.admin.request("GET", "/metrics")[2].decode(), re.MULTILINE)[1])

    def runs(self, change: str, concerned: Events) -> int:
        """How many runs of live queries a change causes. It must reach one subscriber."""
        before = self.metric("live_runs_total")
        self.admin.sql(change)
        concerned.change()
        return self.metric("live_runs_total") - before


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as held:
        yield held


@pytest.fixture
def tracker(bare: Bare, stack: ExitStack) -> Tracker:
    return Tracker(bare.start(), stack)


@pytest.mark.parametrize(("is_admin", "query"), [
    (False, "tasks"),
    (True, "SELECT id, title FROM tasks WHERE project = {n}"),
    (True, "SELECT id, title FROM tasks WHERE project = {n} OR owner = 'u{n}'"),
    (True, "SELECT id, title FROM tasks WHERE id >= {n} AND id < {n} + 1"),
    (True, "SELECT id, title FROM tasks WHERE id >= {n} ORDER BY id LIMIT 1"),
    (False, "SELECT id, title FROM tasks WHERE project = {n} ORDER BY id LIMIT 3"),
    (False, "SELECT project, max(title), min(title) FROM tasks GROUP BY project"),
    (False, "SELECT t.title, m.login FROM tasks t JOIN members m USING (project) WHERE t.project = {n}"),
    (False, "SELECT title FROM tasks WHERE owner = current_user"),
])
def test_a_change_runs_only_the_query_that_it_concerns(tracker: Tracker, is_admin: bool, query: str) -> None:
    all_events = [tracker.follow("admin" if is_admin else n, query.format(n=n)) for n in range(6)]
    assert tracker.runs("UPDATE tasks SET title = 'new' WHERE id IN (3, 11)", all_events[3]) == 1
    # The next event of a bystander is that of its own change.
    tracker.admin.sql("UPDATE tasks SET title = 'a later one' WHERE id = 4")
    assert "a later one" in str(all_events[4].change())
    for n in (3, 4):
        assert all_events[n].rows == tracker.rows("admin" if is_admin else n, query.format(n=n) if " " in query else "TABLE tasks")


@pytest.mark.parametrize("policy", [f"owner = current_user OR {OF_MEMBER}",
                                    "owner = current_user OR EXISTS (SELECT FROM members m WHERE login = current_user AND m.project = tasks.project)"])
def test_each_alternative_of_a_policy_wakes_only_its_own_user(bare: Bare, stack: ExitStack, policy: str) -> None:
    tracker = Tracker(bare.start(), stack, policy)
    views = [tracker.follow(n, "tasks") for n in range(5)]
    assert tracker.runs("UPDATE tasks SET owner = 'u1' WHERE id = 11", views[1]) == 1
    assert tracker.runs("UPDATE tasks SET project = 2 WHERE id = 10", views[2]) == 1


def test_many_pages_of_one_tenant_each_get_their_own_changes(tracker: Tracker) -> None:
    tracker.admin.sql("UPDATE tasks SET project = 0")
    forms = ("id >= {0} ORDER BY id LIMIT 2", "id <= {0} + 1 ORDER BY id DESC LIMIT 2", "id BETWEEN {0} AND {0} + 1")
    pages = {n: tracker.follow("admin", f"SELECT id, title FROM tasks WHERE project = 0 AND {forms[n % 3].format(2 * n)}") for n in range(10, 40)}
    for n, page in pages.items():
        assert tracker.runs(f"UPDATE tasks SET title = 'new' WHERE id = {2 * n + n % 2}", page) == 1
        assert (2 * n + n % 2, "new") in page.rows


def test_a_failed_row_in_a_policy_ends_the_subscriptions_that_a_query_would_refuse(bare: Bare, stack: ExitStack) -> None:
    bare.start().sql("""CREATE TABLE bans (login text PRIMARY KEY, days text);
        CREATE MATERIALIZED VIEW banned AS SELECT login FROM bans WHERE days::int > 0; GRANT SELECT ON banned TO PUBLIC""")
    tracker = Tracker(bare, stack, "NOT EXISTS (SELECT FROM banned WHERE login = current_user)")
    subjects = ("tasks", "SELECT id FROM tasks ORDER BY id LIMIT 1")
    following = [tracker.follow(1, subject) for subject in subjects]
    tracker.admin.sql("INSERT INTO bans VALUES ('u1', 'for ever'); INSERT INTO tasks VALUES (-1, 1, 'u1', 'after the ban')")
    for subject, events in zip(subjects, following):
        with pytest.raises(Ended, match="55000"):
            events.change()
        with pytest.raises(Refused, match="55000"):
            tracker.follow(1, subject)
    tracker.admin.sql("UPDATE bans SET days = '0'")
    assert len(tracker.follow(1, "tasks").rows) == 10 * PROJECTS + 1


def test_constant_rows_that_only_look_alike_are_not_shared(tracker: Tracker) -> None:
    for name in ("caf\u00e9", "cafe\u0301"):
        assert set(tracker.follow("admin", f"SELECT id, name FROM tasks, (VALUES ('{name}'), ('x')) v (name) WHERE id = 1").rows) == {(1, name), (1, "x")}


def test_a_membership_concerns_only_its_user(tracker: Tracker) -> None:
    views = [tracker.follow(n, "tasks") for n in range(5)]
    # The sub-query runs once for the former rows, and once for the new ones.
    assert tracker.runs("UPDATE members SET project = 7 WHERE login = 'u2'", views[2]) == 2
    assert {row[1] for row in views[2].rows} == {7}
    tracker.admin.sql("CREATE USER other; CREATE TABLE unrelated (id int)")
    assert tracker.runs("UPDATE tasks SET title = 'new' WHERE id IN (2, 7)", views[2]) == 1
    tracker.admin.sql("DELETE FROM members WHERE login = 'u2'")
    assert len(views[2].change()) == 10 and not views[2].rows


def test_equal_subscriptions_share_their_runs_and_cost_nothing_once_they_have_gone(tracker: Tracker) -> None:
    query = "SELECT count(*), max(title) FROM tasks WHERE project = 1"
    all_events = [tracker.follow(1, query) for _ in range(8)]
    assert (tracker.metric("subscribers"), tracker.metric("live_queries")) == (8, 1)
    assert tracker.runs("DELETE FROM tasks WHERE id = 1", all_events[0]) == 1
    assert all(events.change() == [(-1, 10, "task 97"), (1, 9, "task 97")] for events in all_events[1:])
    tracker.stack.close()
    until("the end of the query", lambda: tracker.metric("live_queries") == 0)
    assert tracker.runs("DELETE FROM tasks WHERE id IN (2, 13)", tracker.follow(2, "tasks")) == 1


@pytest.mark.seconds(20)
def test_a_bystander_gets_only_a_heartbeat_whose_token_resumes(tracker: Tracker) -> None:
    bystander, before = tracker.follow(1, "tasks"), tracker.metric("live_events_total")
    for turn in range(30):
        tracker.admin.sql(f"UPDATE tasks SET title = 'turn {turn}' WHERE id = 2")
    token = bystander.token
    assert bystander.next() == [] and bystander.token != token
    assert tracker.metric("live_events_total") - before <= 3
    assert tracker.follow(1, "tasks", token=bystander.token).first == []


def test_a_limit_on_queries_ends_no_subscription(tracker: Tracker) -> None:
    tracker.admin.sql("ALTER ROLE people SET (queries = 1)")
    all_events = [tracker.follow(n, "SELECT max(title) FROM tasks") for n in range(8)]
    tracker.admin.sql("UPDATE tasks SET title = 'z'")
    assert all(events.change()[-1] == (1, "z") for events in all_events)


@pytest.mark.parametrize("usual", [0, 0.03])
def test_a_slow_query_holds_up_no_other_subscriber(tracker: Tracker, usual: float) -> None:
    tracker.follow("admin", f"SELECT count(pg_sleep(CASE title WHEN 'slow' THEN 600 ELSE {usual} END)::text) FROM tasks WHERE id = 1")
    quick = tracker.follow(1, "tasks")
    middling = tracker.follow("admin", "SELECT count(pg_sleep(0.03)::text), max(title) FROM tasks WHERE id = 13")
    for title in ("slow", "later", "last"):
        tracker.admin.sql(f"UPDATE tasks SET title = '{title}' WHERE id IN (13, {1 if title == 'slow' else 13})")
        assert quick.change()[-1][-1] == middling.change()[-1][-1] == title
    sleeping = "SELECT 1 FROM dataprism.queries WHERE statement LIKE 'SELECT count(pg_sleep(CASE%'"
    assert tracker.admin.sql(sleeping)
    tracker.stack.close()
    until("the end of the slow query", lambda: not tracker.admin.sql(sleeping))


def test_where_and_key_choose_among_the_rows_that_a_policy_leaves(tracker: Tracker) -> None:
    tracker.admin.sql("INSERT INTO members VALUES ('u1', 2)")
    project, one, hidden = (tracker.follow(1, "tasks", query) for query in ("where=" + quote("project = 2"), "key=13", "key=3"))
    assert (len(project.rows), list(one.rows), hidden.first) == (10, [(13, 1, "u1", "task 13")], [])
    tracker.admin.sql("UPDATE tasks SET project = 2 WHERE id IN (3, 13)")
    assert sorted(project.change()) == [(1, 3, 2, "u3", "task 3"), (1, 13, 2, "u1", "task 13")]
    assert (len(one.change()), len(hidden.change())) == (2, 1)


def test_parameters_work_on_both_ports(tracker: Tracker) -> None:
    query = "SELECT id FROM tasks WHERE project = {} ORDER BY id LIMIT {}"
    events = tracker.follow(1, query.format("$1", "$2"), "arg=1&arg=2")
    with psycopg.connect(address(tracker.node, "token:" + tracker.login(1).token), autocommit=True) as db:
        db.pgconn.prepare(b"described", f"SUBSCRIBE TO ({query.format('$1', '$2')}) AFTER $3".encode())
        described = db.pgconn.describe_prepared(b"described")
        assert [described.param_type(number) for number in range(3)] == [23, 20, 25]
        stream = db.cursor().stream(f"SUBSCRIBE TO ({query.format('%s', '%s')}) AFTER %s", [1, 2, None])
        assert [next(stream)[1::2] for _ in range(3)] == [(1, 1), (1, 13), (0, None)]
        tracker.admin.sql("DELETE FROM tasks WHERE id = 1")
        assert [next(stream)[1::2] for _ in range(2)] == events.change() == [(-1, 1), (1, 25)]
        stream.close()


@pytest.mark.parametrize("query", [
    "SELECT n, count(*) FROM plain GROUP BY n",
    "WITH RECURSIVE up (n) AS (SELECT 0 UNION SELECT id FROM keyed JOIN up ON id = n + 1) TABLE up",
    "SELECT id, rank() OVER (ORDER BY id DESC) FROM keyed UNION ALL SELECT n, 0 FROM plain",
    "SELECT id FROM keyed k WHERE NOT EXISTS (SELECT FROM keyed WHERE id = k.id + 1)",
])
def test_any_query_can_be_live(bare: Bare, query: str) -> None:
    bare.start().sql("CREATE TABLE plain (n int); CREATE TABLE keyed (id int PRIMARY KEY)")
    with Events(bare, f"SUBSCRIBE TO ({query})") as events:
        for number in (1, 3, 2):
            bare.sql(f"BEGIN; INSERT INTO plain VALUES ({number % 2}); INSERT INTO keyed VALUES ({number}); COMMIT; TABLE keyed")
            wanted = Counter(tuple(row.values()) for row in bare.sql(query))
            while events.rows != wanted:
                events.next()


@pytest.mark.parametrize("query", ["tasks", "SELECT id, title FROM tasks ORDER BY id LIMIT 3"])
def test_who_comes_back_gets_the_missed_changes_or_a_reset(tracker: Tracker, query: str) -> None:
    def back(user: int, former: Events, *, resets: bool = False) -> Events:
        if query == "tasks":
            return tracker.follow(user, query, f"reset={int(resets)}", token=former.token, rows=former.rows)
        return tracker.follow(user, f"SUBSCRIBE TO ({query}) AFTER '{former.token}' WITH (reset = {resets})", rows=former.rows)

    fresh = "TABLE tasks" if query == "tasks" else query
    former = [tracker.follow(n, query) for n in range(3)]
    tracker.stack.close()
    until("the end of the subscriptions", lambda: tracker.metric("subscribers") == 0)
    tracker.admin.sql("UPDATE tasks SET title = 'missed' WHERE id = 1; UPDATE members SET project = 5 WHERE login = 'u2'; TABLE members")
    again = [back(n, former[n]) for n in range(3)]
    assert [len(events.first) for events in again] == [0, 2, 2 * len(former[2].rows)]
    assert all(events.rows == tracker.rows(n, fresh) for n, events in enumerate(again))

    tracker.node.kill()
    tracker.node.start()
    assert back(0, former[0]).first == []
    with pytest.raises(Refused, match="72000"):
        back(1, former[1])
    reset = back(1, former[1], resets=True)
    assert (reset.resets, reset.rows) == (1, tracker.rows(1, fresh))


def test_a_reset_is_a_row_without_a_diff(db: psycopg.Connection, bare: Bare) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    with db.transaction():
        db.execute("DECLARE c CURSOR FOR SUBSCRIBE t AFTER '1-0' WITH (reset = true)")
        assert [(diff, bool(token), key) for _, diff, token, key in db.execute("FETCH ALL c")] == [(None, False, None), (1, False, 1), (0, True, None)]


@pytest.mark.seconds(30)
def test_another_node_knows_the_missed_changes_or_resets(cluster: Cluster, stack: ExitStack) -> None:
    first, second = cluster.start(2)
    tracker, query = Tracker(first, stack), "SELECT min(title) FROM tasks"
    whole, least = tracker.follow(1, "tasks"), tracker.follow(1, query)
    until("the token on the other node", lambda: User.bearing(second, tracker.login(1).token).sql("TABLE tasks"))
    tracker.admin.sql("UPDATE tasks SET title = 'missed' WHERE id = 1")
    until("the change on the other node", lambda: "missed" in str(User.keeper(second).sql(query)))
    # The first node's subscribers keep no epoch, so the shards may have forgotten the tokens' on a slow machine.
    whole = tracker.follow(1, "tasks", "reset=true", second, token=whole.token, rows=whole.rows)
    least = tracker.follow(1, f"SUBSCRIBE TO ({query}) AFTER '{least.token}' WITH (reset = true)", "", second, rows=least.rows)
    assert (whole.rows, least.rows) == (tracker.rows(1, "TABLE tasks"), {("missed",): 1})
    assert (len(whole.first), len(least.first)) == (10 if whole.resets else 2, 1 if least.resets else 2)


def test_a_result_past_its_budget_ends_only_that_subscription(tracker: Tracker) -> None:
    statement = "SUBSCRIBE TO (SELECT DISTINCT title FROM tasks) WITH (budget = '{}')"
    small, large = (tracker.follow(1, statement.format(size)) for size in ("4KB", "1MB"))
    tracker.admin.sql("UPDATE tasks SET title = repeat('x', 5000) WHERE id = 1")
    with pytest.raises(Ended, match="budget of 4096 bytes"):
        small.change()
    assert len(large.change()) == 2
    with pytest.raises(Refused, match="54000"):
        tracker.follow(1, statement.format("4KB"))


def test_an_error_of_a_policy_shows_no_hidden_value(bare: Bare, stack: ExitStack) -> None:
    tracker = Tracker(bare.start(), stack, "substr(title, 6)::int < 3")
    events = tracker.follow(1, "tasks")
    tracker.admin.sql("UPDATE tasks SET title = 'task secret' WHERE id = 50")
    with pytest.raises(Ended, match="22P02") as caught:
        events.change()
    assert "secret" not in str(caught.value.error)
    tracker.admin.sql("""CREATE TABLE notes AS SELECT title FROM tasks; GRANT SELECT ON notes TO people;
        CREATE POLICY own ON notes USING (substr(title, 6)::int < 3); ALTER TABLE notes ENABLE ROW LEVEL SECURITY""")
    for text in ("TABLE tasks", "TABLE notes", "SELECT count(*) FROM tasks", "SUBSCRIBE TO (SELECT max(id) FROM tasks)"):
        answer = User.bearing(bare, tracker.login(1).token).refusal(text, 422)
        assert "22P02" in answer and "secret" not in answer, text


def test_subscribers_of_a_query_do_not_see_added_columns(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY)")
    with Events(bare, "SUBSCRIBE TO (SELECT *, 7 FROM t ORDER BY id DESC LIMIT 1)") as events, connect(bare) as db:
        db.execute("ALTER TABLE t ADD COLUMN note text")
        db.execute("INSERT INTO t VALUES (1, 'one'), (2, 'two')")
        assert events.change() == [(1, 2, 7)]


def test_a_query_follows_a_name_that_comes_to_mean_another_table(bare: Bare) -> None:
    bare.start().sql("CREATE SCHEMA app; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); TABLE t")
    with Events(bare, "SET search_path = app, public; SUBSCRIBE TO (TABLE t)") as events:
        assert events.next() == [(1, 1)]
        bare.sql("CREATE TABLE app.t (id int PRIMARY KEY)")
        assert events.change() == [(-1, 1)]


def test_the_time_limit_of_one_subscriber_ends_no_other(tracker: Tracker) -> None:
    statement = "SET statement_timeout = '{}'; SUBSCRIBE TO (SELECT max(title) FROM tasks)"
    for limit in ("1min", "2min", "2min"):
        tracker.follow("admin", statement.format(limit))
    assert tracker.metric("live_queries") == 2
