"""Where the new versions of a release can be queried."""

import re
from dataclasses import dataclass, field

from psycopg.sql import Identifier

from .model import full_name

PART = r'(?:"(?:[^"]|"")+"|\w+)'
COMMENT = r"--[^\n]*\n|/\*.*?\*/"
# dbt names each relation with its database. Texts and comments are matched only to skip them.
NAME = re.compile(rf"""'[^']*'|{COMMENT}|(?:"dataprism"|dataprism)\.({PART})\.({PART})|{PART}""", re.DOTALL | re.IGNORECASE)
FOLLOWER = re.compile(rf"(?:\s|{COMMENT})*({PART}|\.|)", re.DOTALL)
NO_ALIASES = {"", "asof", "cross", "except", "fetch", "for", "full", "group", "having", "inner", "intersect", "join", "left", "limit", "natural",
              "offset", "on", "order", "returning", "right", "tablesample", "union", "using", "where", "window", "with"}
TAKES_NO_ALIAS = re.compile(r"\b(?:(?:tumble|hop|session)\s*\(|table|references)\s*$", re.IGNORECASE)


def name_of(match: re.Match) -> str | None:
    return match[1] and full_name(*(part[1:-1].replace('""', '"') if part[0] == '"' else part.lower() for part in match.groups()))


def names_in(sql: str) -> set[str]:
    return set(filter(None, map(name_of, NAME.finditer(sql))))


@dataclass
class Staged:
    # None if nothing changes.
    number: int | None = None
    # The models that it was made of.
    names: set[str] = field(default_factory=set)
    # By name: added, changed, follows, renamed or dropped.
    changes: dict[str, str] = field(default_factory=dict)
    # By name: the schema and the name that it has until the switch.
    places: dict[str, tuple[str, str]] = field(default_factory=dict)
    notices: list[str] = field(default_factory=list)
    readers: int = 0

    def redirect(self, sql: str) -> str:
        """The same query over the new versions. Their own names become aliases."""
        def replace(match: re.Match) -> str:
            place = self.places.get(name_of(match))
            if not place:
                return match[0]
            follower = FOLLOWER.match(sql, match.end())[1].lower()
            if follower == ".":
                return match[2]
            needs_alias = follower in NO_ALIASES and not TAKES_NO_ALIAS.search(sql, max(match.start() - 100, 0), match.start())
            return Identifier(*place).as_string() + (f" AS {match[2]}" if needs_alias else "")

        return NAME.sub(replace, sql) if self.places else sql
