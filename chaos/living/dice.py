"""The schema of `chaos/live`, and its random queries, policies and writes."""

import random
from dataclasses import dataclass

USERS = ("ada", "bob", "eve")
PROJECTS, TASKS = 4, 16
CARDS = "SELECT t.id, t.project, t.owner, t.score + {shift} AS score, count(n.id) AS notes FROM tasks t LEFT JOIN notes n ON n.task = t.id GROUP BY 1, 2, 3, 4"
SCHEMA = f"""
CREATE TABLE tasks (id int PRIMARY KEY, project int, owner text, score int);
CREATE TABLE notes (id int PRIMARY KEY, task int, body text);
CREATE TABLE members (login text, project int, PRIMARY KEY (login, project));
CREATE MATERIALIZED VIEW cards AS {CARDS.format(shift=0)};
CREATE VIEW urgent AS SELECT id, project FROM cards WHERE score > 4;
CREATE ROLE people; CREATE ROLE leads;
GRANT SELECT ON tasks, notes, members, cards, urgent TO people;
CREATE POLICY own ON tasks USING (true); CREATE POLICY own ON cards USING (true);
CREATE POLICY lead ON tasks TO leads USING (score > 6);
ALTER TABLE tasks ENABLE ROW LEVEL SECURITY; ALTER MATERIALIZED VIEW cards ENABLE ROW LEVEL SECURITY"""
OF_MEMBER = "project IN (SELECT project FROM members WHERE login = current_user)"
POLICIES = ("true", "owner = current_user", OF_MEMBER, OF_MEMBER, f"owner = current_user OR {OF_MEMBER}", f"NOT {OF_MEMBER}", f"score < 5 AND {OF_MEMBER}",
            "EXISTS (SELECT FROM members m WHERE m.login = current_user AND m.project = {table}.project)",
            "project <= (SELECT max(project) FROM members WHERE login = current_user)",
            "EXISTS (SELECT FROM members m WHERE m.login = current_user AND m.project < {table}.project)",
            "owner IN (SELECT b.login FROM members a JOIN members b USING (project) WHERE a.login = current_user)")
QUERIES = (
    "SELECT id, score FROM {table} WHERE {where}",
    "SELECT project, score % 2 AS odd FROM {table} WHERE {where}",
    "SELECT id, score FROM {table} WHERE {where} ORDER BY {order} LIMIT {limit}",
    "SELECT id, owner FROM {table} WHERE {where} ORDER BY {order} LIMIT {limit} OFFSET 1",
    "SELECT owner, count(*) AS n, max(score) AS most FROM {table} WHERE {where} GROUP BY owner",
    "SELECT count(*) AS n, sum(score) AS total FROM {table} WHERE {where}",
    "SELECT DISTINCT project FROM {table} WHERE {where}",
    "SELECT t.id, n.body FROM (SELECT * FROM {table} WHERE {where}) t {join} notes n ON n.task = t.id",
    "SELECT t.id, n.body FROM (SELECT * FROM {table} WHERE {where}) t {join} notes n ON n.task = t.id ORDER BY t.id DESC, n.body LIMIT {limit}",
    "SELECT id, (SELECT count(*) FROM notes WHERE task = t.id) AS n FROM {table} t WHERE {where}",
    "SELECT id FROM {table} t WHERE {where} AND {exists} (SELECT FROM notes WHERE task = t.id AND body = 'b1')",
    "SELECT id FROM {table} WHERE {where} AND id NOT IN (SELECT task FROM notes WHERE body = 'b2')",
    "SELECT a.id, b.id AS other FROM (SELECT * FROM {table} WHERE {where}) a JOIN {table} b ON b.id = a.score",
    "SELECT id, rank() OVER (PARTITION BY project ORDER BY score) AS place FROM {table} WHERE {where}",
    "SELECT id FROM tasks WHERE {where} EXCEPT SELECT id FROM urgent",
    "SELECT id, step FROM {table}, generate_series(1, score % 3) step WHERE {where}",
    "WITH RECURSIVE chain (id) AS (SELECT id FROM {table} WHERE {where} UNION SELECT t.score FROM {table} t JOIN chain USING (id)) TABLE chain",
)


@dataclass(frozen=True)
class Subject:
    """What a subscriber follows. With a `relation`, it uses that relation's route."""

    query: str
    arguments: tuple[int, ...] = ()
    relation: str | None = None
    parameters: tuple[tuple[str, str], ...] = ()


class Dice(random.Random):
    def table(self) -> str:
        return self.choice(("tasks", "cards"))

    def condition(self) -> str:
        project, task = self.randrange(PROJECTS), self.randrange(TASKS)
        return self.choice((
            "true", f"project = {project}", f"project = {project}", f"project IN ({project}, {self.randrange(PROJECTS)})", f"id = {task}", f"id > {task}",
            f"id BETWEEN {task} AND {task + 4}", f"score <= {task // 2}", "score IS NULL", f"(project = {project} OR owner = 'bob')",
            f"project = {project} AND score > 3", f"owner = 'ada' AND project IN (0, {project})", "owner = current_user", f"project = {project}::bigint"))

    def subject(self) -> Subject:
        table, where = self.table(), self.condition()
        if self.random() < 0.35:
            task = self.randrange(TASKS)
            parameters, where = self.choice((((), "true"), ((("where", where),), where), ((("key", str(task)),), f"id = {task}")))
            if table == "tasks" or "key" not in dict(parameters):
                return Subject(f"SELECT * FROM {table} WHERE {where}", relation=table, parameters=parameters)
        arguments = (self.randrange(PROJECTS),) * (self.random() < 0.3)
        return Subject(self.choice(QUERIES).format(
            table=table, where="project = $1" if arguments else where, limit=self.randint(1, 4), join=self.choice(("JOIN", "LEFT JOIN", "FULL JOIN")),
            order=self.choice(("id", "id DESC", "score, id", "score DESC, id", "score NULLS FIRST, id")), exists=self.choice(("EXISTS", "NOT EXISTS"))), arguments)

    def policy(self) -> str:
        table = self.table()
        return f"ALTER POLICY own ON {table} USING ({self.choice(POLICIES).format(table=table)})"

    def write(self) -> str:
        task, project, user = self.randrange(TASKS), self.randrange(PROJECTS), self.choice(USERS)
        score = self.choice(("NULL", *range(10)))
        return self.choice((
            *[f"INSERT INTO tasks VALUES ({task}, {project}, '{user}', {score}) ON CONFLICT (id) DO UPDATE SET project = {project}, score = {score}"] * 4,
            f"UPDATE tasks SET owner = '{user}' WHERE id = {task}", f"UPDATE tasks SET score = (score + 1) % 10 WHERE project = {project}",
            f"DELETE FROM tasks WHERE id = {task}", f"DELETE FROM notes WHERE task = {task}",
            *[f"INSERT INTO notes VALUES ({self.randrange(TASKS)}, {task}, 'b{project}') ON CONFLICT (id) DO UPDATE SET task = {task}"] * 2,
            *[f"INSERT INTO members VALUES ('{user}', {project}) ON CONFLICT DO NOTHING"] * 2,
            f"DELETE FROM members WHERE login = '{user}' AND project = {project}"))
