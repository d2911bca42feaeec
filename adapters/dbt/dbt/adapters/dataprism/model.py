"""What a model adds to the pipeline file."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from dbt.adapters.base import BaseRelation
from psycopg.sql import quote

MATERIALIZATIONS = {"view", "table", "materialized_view", "source", "sink"}
# Other indexes are not ours to drop.
INDEX_PATTERN = "^dbt_[0-9a-f]{16}$"


def full_name(schema: str, name: str) -> str:
    """As releases list it."""
    return name if schema == "public" else f"{schema}.{name}"


def stored_name(relation: BaseRelation) -> str:
    schema, name, quotes = relation.schema or "pg_temp", relation.identifier or "", relation.quote_policy
    return full_name(schema if quotes.schema else schema.lower(), name if quotes.identifier else name.lower())


@dataclass
class Model:
    node: str
    relation: BaseRelation
    kind: str
    body: str
    options: dict[str, Any]
    indexes: list[Any]
    gate: str | None
    after_switch: Callable[[], str]

    @property
    def name(self) -> str:
        return stored_name(self.relation)

    @property
    def index_statements(self) -> dict[str, str]:
        """By their names, which stay the same from run to run."""
        found = {}
        for index in self.indexes if self.kind in ("TABLE", "MATERIALIZED VIEW") else []:
            head = "CREATE UNIQUE INDEX" if index.unique else "CREATE INDEX"
            rest = f"USING {index.type or 'btree'} ({', '.join(index.columns)})"
            name = "dbt_" + hashlib.sha256(f"{self.name} {head} {rest}".encode()).hexdigest()[:16]
            found[name] = f"{head} {name} ON {self.relation} {rest}"
        return found

    @property
    def text(self) -> str:
        pairs = ", ".join(f"{name} = {quote(str(value).lower() if isinstance(value, bool) else str(value))}" for name, value in self.options.items())
        options = f"WITH ({pairs})" if pairs else ""
        rest = f"{options} AS\n{self.body}" if self.kind.endswith("VIEW") else f"\n{self.body}\n{options}"
        rules = [f"GATE {self.relation} {self.gate}"] if self.gate else []
        # A model may end with a comment.
        return "".join(f"{statement}\n;\n" for statement in [f"CREATE {self.kind} {self.relation} {rest}", *self.index_statements.values(), *rules])
