"""Random queries for subscribers to follow."""

import re
from dataclasses import dataclass
from random import Random

from .schema import CLAIMED, NAMED, PROJECTS, TASKS, body

Argument = int | str | tuple[int, ...]
# Each ORDER BY leaves no choice among rows that differ. A numeric is always named `amount`, and a float `weight`.
QUERIES = (
    "SELECT id, score FROM {table} WHERE {where}",
    "SELECT project, score % 2 AS odd FROM {table} WHERE {where}",
    "SELECT id, owner FROM {table} WHERE {where} ORDER BY {order}",
    "SELECT owner FROM {table} WHERE {where} ORDER BY {order}",
    "SELECT id, score FROM {table} WHERE {where} ORDER BY {order} LIMIT {limit}",
    "SELECT id, owner FROM {table} WHERE {where} ORDER BY {order} LIMIT {limit} OFFSET 1",
    "SELECT owner, count(*) AS n, max(score) AS most FROM {table} WHERE {where} GROUP BY owner",
    "SELECT count(*) AS n, sum(score) AS total FROM {table} WHERE {where}",
    "SELECT DISTINCT project FROM {table} WHERE {where}",
    "SELECT t.id, n.body FROM (SELECT * FROM {table} WHERE {where}) t {join} notes n ON n.task = t.id",
    "SELECT t.id, n.body FROM (SELECT * FROM {table} WHERE {where}) t {join} notes n ON n.task = t.id ORDER BY t.id DESC, n.body LIMIT {limit}",
    "SELECT t.id, n.id AS note FROM (SELECT * FROM {table} WHERE {where}) t {join} notes n ON n.task = t.score",
    "SELECT t.id, n.id AS note FROM (SELECT * FROM {table} WHERE {where}) t JOIN notes n ON n.task IS NOT DISTINCT FROM t.score",
    "SELECT id, (SELECT count(*) FROM notes WHERE task = t.id) AS n FROM {table} t WHERE {where}",
    "SELECT id FROM {table} t WHERE {where} AND {exists} (SELECT FROM notes WHERE task = t.id AND body = 'b1')",
    "SELECT id FROM {table} WHERE {where} AND {column} NOT IN (SELECT task FROM notes WHERE body = 'b1')",
    "SELECT a.id, b.id AS other FROM (SELECT * FROM {table} WHERE {where}) a JOIN {table} b ON b.id = a.score",
    "SELECT id, rank() OVER (PARTITION BY project ORDER BY score) AS place FROM {table} WHERE {where}",
    "SELECT id FROM tasks WHERE {where} EXCEPT SELECT id FROM urgent",
    "SELECT id, step FROM {table}, generate_series(1, score % 3) step WHERE {where}",
    "WITH RECURSIVE chain (id) AS (SELECT id FROM {table} WHERE {where} UNION SELECT t.score FROM {table} t JOIN chain USING (id)) TABLE chain",
    "WITH RECURSIVE chain (id) AS (SELECT id FROM {table} WHERE {where} UNION SELECT n.task FROM notes n JOIN chain USING (id)) SELECT id FROM chain ORDER BY id",
    # Values that are equal, and are not the same.
    "SELECT amount, weight FROM tasks WHERE {where}",
    "SELECT amount, weight FROM tasks WHERE {where} ORDER BY {number}, id",
    "SELECT id, {number} FROM tasks WHERE {where} OR {value} ORDER BY {number} DESC, id LIMIT {limit}",
    "SELECT {number}, count(*) AS n FROM tasks WHERE {where} GROUP BY 1",
    "SELECT sum(amount) AS amount, sum(weight) AS weight FROM tasks WHERE {where}",
    "SELECT a.id, b.id AS other, b.{number} FROM (SELECT * FROM tasks WHERE {where}) a JOIN tasks b ON b.{number} = a.{number}",
    # A table without a key.
    "SELECT t.id, v.amount FROM (SELECT * FROM {table} WHERE {where}) t {join} visits v USING (project)",
    "SELECT id FROM tasks WHERE {where} AND amount IN (SELECT amount FROM visits)",
)
# These have conditions of their own. Most read a range of a key or of an index.
WHOLE_QUERIES = (
    "SELECT id, score FROM {table} WHERE project = {project} AND id > {task} ORDER BY id LIMIT {limit}",
    "SELECT id, owner FROM {table} WHERE project = {project} AND id <= {task} ORDER BY id DESC LIMIT {limit}",
    "SELECT id, score FROM {table} WHERE (project, id) > ({project}, {task}) ORDER BY project, id LIMIT {limit}",
    "SELECT id, score FROM tasks WHERE project = {project} AND score < 7 ORDER BY score DESC, id LIMIT {limit}",
    "SELECT project FROM members WHERE login = current_user AND project >= {project} ORDER BY project LIMIT {limit}",
    "SELECT login, project FROM members WHERE (login, project) > ('bob', {project}) ORDER BY login, project LIMIT {limit}",
    "SELECT id, amount, weight FROM tasks WHERE {value}",
    "SELECT count(*) AS n FROM tasks WHERE {value}",
    "SELECT task, body FROM notes WHERE task IS NULL OR task < {task}",
    "SELECT owner, amount FROM visits WHERE project <> {project}",
    "SELECT * FROM visits",
    "SELECT project, count(*) AS n, sum(amount) AS amount FROM visits GROUP BY project ORDER BY project",
)
VALUES = ("amount = 1", "amount = 1.000", "amount IN (0, 2.5)", "amount > 1.0", "amount = 'NaN'", "weight = 0", "weight = '-0'", "weight = 'NaN'",
          "weight >= 0", "weight < 0", "owner = 'zoë'", "owner > 'zoe'", "owner LIKE 'zo%'")


@dataclass(frozen=True)
class Subject:
    """What a subscriber follows. With a `relation`, a stream uses that relation's route. With a `name`, a page calls that function."""

    query: str
    arguments: tuple[Argument, ...] = ()
    relation: str | None = None
    parameters: tuple[tuple[str, str], ...] = ()
    name: str | None = None

    def __str__(self) -> str:
        return " ".join(str(part) for part in (self.relation, self.name, self.query, self.arguments) if part)

    @property
    def is_ordered(self) -> bool:
        return bool(re.search(r"ORDER BY [^()]*$", self.query))

    @property
    def url_arguments(self) -> list[tuple[str, str]]:
        return [("arg", "{" + ",".join(map(str, value)) + "}" if isinstance(value, tuple) else str(value)) for value in self.arguments]

    def twin(self) -> "Subject":
        """Another query with the same rows, which never goes row by row."""
        return Subject(f"SELECT * FROM ({self.query}) twin LIMIT 10000", self.arguments)


def condition(dice: Random) -> str:
    project, task = dice.randrange(PROJECTS), dice.randrange(TASKS)
    return dice.choice((
        "true", "true", f"project = {project}", f"project = {project}", f"project IN ({project}, {dice.randrange(PROJECTS)})", f"id = {task}", f"id > {task}",
        f"id BETWEEN {task} AND {task + 4}", f"score <= {task // 2}", "score IS NULL", f"(project = {project} OR owner = 'bob')",
        f"project = {project} AND score > 3", f"owner = 'ada' AND project IN (0, {project})", "owner = current_user", f"project = {project}::bigint",
        f"project = {project} AND id >= {task // 2}", f"score NOT BETWEEN 2 AND {task // 2}", f"id < {task}.5", "owner >= 'zoë'"))


def condition_with_arguments(dice: Random) -> tuple[str, tuple[Argument, ...]]:
    project, task = dice.randrange(PROJECTS), dice.randrange(TASKS)
    return dice.choice((
        ("project = $1", (project,)), ("project = $1 AND id > $2", (project, task // 2)), ("id BETWEEN $1 AND $2", (task - 3, task + 3)),
        ("id = ANY($1)", (tuple(dice.choices(range(TASKS), k=dice.randrange(8))),)), ("project = ANY($1)", ((project, 0),)), ("owner = $1", ("zoë",)),
        (f"project IN ($1, {CLAIMED})", (project,))))


def relation(dice: Random) -> Subject:
    name, where, task = dice.choice(("tasks", "cards")), condition(dice), dice.randrange(TASKS)
    ways = [((), "true"), ((("where", where),), where)] + [((("key", str(task)),), f"id = {task}")] * (name == "tasks")
    parameters, where = dice.choice(ways)
    return Subject(f"SELECT * FROM {name} WHERE {where}", relation=name, parameters=parameters)


def named(dice: Random) -> Subject:
    name = dice.choice(list(NAMED))
    return Subject(body(name), (dice.randrange(PROJECTS), dice.randrange(TASKS // 2)), name=name)


def query(dice: Random) -> Subject:
    text = dice.choice(QUERIES + WHOLE_QUERIES)
    where, arguments = condition_with_arguments(dice) if text in QUERIES and dice.random() < 0.35 else (condition(dice), ())
    return Subject(text.format(
        table=dice.choice(("tasks", "cards")), where=where, limit=dice.randint(1, 4), join=dice.choice(("JOIN", "LEFT JOIN", "FULL JOIN")),
        order=dice.choice(("id", "id DESC", "score, id", "score DESC, id", "score NULLS FIRST, id", "owner, id")), exists=dice.choice(("EXISTS", "NOT EXISTS")),
        column=dice.choice(("id", "score")), number=dice.choice(("amount", "weight")), value=dice.choice(VALUES),
        project=dice.randrange(PROJECTS), task=dice.randrange(TASKS)), arguments)


def subject(dice: Random, is_for_page: bool) -> Subject:
    return dice.choices((relation, named, query), (1, 3, 6) if is_for_page else (3, 0, 7))[0](dice)
