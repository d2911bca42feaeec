"""Random changes of policies."""

from random import Random

from .schema import CLAIMED, CLAIMS, KINDS

OF_MEMBER = "project IN (SELECT project FROM members WHERE login = current_user)"
OF_PROJECTS = (
    "true", "owner = current_user", OF_MEMBER, OF_MEMBER, f"owner = current_user OR {OF_MEMBER}", f"NOT {OF_MEMBER}",
    "EXISTS (SELECT FROM members m WHERE m.login = current_user AND m.project = {table}.project)",
    "project <= (SELECT max(project) FROM members WHERE login = current_user)",
    "EXISTS (SELECT FROM members m WHERE m.login = current_user AND m.project < {table}.project)",
    "owner IN (SELECT b.login FROM members a JOIN members b USING (project) WHERE a.login = current_user)",
    f"project = coalesce({CLAIMED}, 2)", f"project = {CLAIMED} OR {OF_MEMBER}", f"owner IS DISTINCT FROM {CLAIMS} ->> 'team'",
    f"project IN (SELECT project FROM members WHERE login = coalesce({CLAIMS} ->> 'team', current_user))")
OF_TASKS = (*OF_PROJECTS, f"score < 5 AND {OF_MEMBER}", *["NOT EXISTS (SELECT FROM blocked b WHERE b.task = {table}.id)"] * 2, "id % 3 <> 0")
# No policy leads back to its own table.
CONDITIONS = {
    "tasks": OF_TASKS, "cards": OF_TASKS, "visits": OF_PROJECTS,
    "notes": ("true", "body <> 'b1'", "task IN (SELECT id FROM tasks)", f"id % 4 IS DISTINCT FROM {CLAIMED}",
              "NOT EXISTS (SELECT FROM tasks t WHERE t.id = notes.task AND t.owner = current_user)"),
    "members": ("true", "login = current_user", "project <> 2", f"project IS DISTINCT FROM {CLAIMED}"),
}


class Policies:
    def __init__(self, dice: Random) -> None:
        self.dice = dice
        # By the table and the policy's name.
        self.conditions: dict[tuple[str, str], str] = {}
        self.unsecured: set[str] = set()

    def depend_on(self, statement: str) -> bool:
        """Whether this write may change what the sub-query of a policy gives."""
        read = " ".join(self.conditions.values()).replace("FROM blocked", "FROM notes")
        return any(f" {table} " in statement and f"FROM {table}" in read for table in KINDS)

    def change(self) -> str:
        kind = self.dice.choices((self.permissive, self.restrictive, self.switch), (6, 2, 1))[0]
        return kind(self.dice.choice(("tasks", "tasks", "cards", *KINDS)))

    def condition(self, table: str, name: str) -> str:
        self.conditions[table, name] = self.dice.choice(CONDITIONS[table]).format(table=table)
        return self.conditions[table, name]

    def permissive(self, table: str) -> str:
        return f"ALTER POLICY own ON {table} USING ({self.condition(table, 'own')})"

    def restrictive(self, table: str) -> str:
        """Only one exists at a time, because more would leave few rows."""
        for other, name in self.conditions:
            if name == "narrow":
                del self.conditions[other, name]
                return f"DROP POLICY narrow ON {other}"
        return f"CREATE POLICY narrow ON {table} AS RESTRICTIVE TO {self.dice.choice(('PUBLIC', 'people', 'leads'))} USING ({self.condition(table, 'narrow')})"

    def switch(self, table: str) -> str:
        table = min(self.unsecured, default=table)
        self.unsecured ^= {table}
        return f"ALTER {KINDS[table]} {table} {'DISABLE' if self.unsecured else 'ENABLE'} ROW LEVEL SECURITY"
