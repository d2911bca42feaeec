"""A job over files: its SQL for each engine."""

import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cache, cached_property
from pathlib import Path

from .common import FILES

# How Dataprism gets the records, and the table's option for it.
STORAGES = {"files": "virtual", "log": "stored"}


@cache
def lines(path: Path) -> int:
    """Counting also brings the file into memory, so that the first engine does not pay for that."""
    return int(subprocess.run(["wc", "-l", path], check=True, capture_output=True).stdout.split()[0])


@dataclass
class Job:
    """`{data}` in the SQL stands for the folder of the files. The rows of `result` must be equal on all engines."""

    name: str
    data: Callable[[], Path]
    # Dataprism's pipelines, by the way that the records take.
    pipelines: dict[str, str]
    # DuckDB's statements, and Flink's. The last one is the query.
    duckdb: list[str]
    flink: list[str] = field(default_factory=list)
    # The files that it reads, and how many lines of each are no records.
    patterns: Sequence[str] = ("*.json",)
    header_lines: int = 0
    # If the pipeline keeps no rows: what to add to it for the comparison.
    keeping: str = ""

    @cached_property
    def records(self) -> int:
        return sum(lines(path) - self.header_lines for pattern in self.patterns for path in self.data().glob(pattern))

    def names(self) -> dict[str, str]:
        """The name of each pipeline, and its way."""
        return {f"{self.name}-{way}" if way else self.name: way for way in self.pipelines}

    def filled(self, sql: str) -> str:
        return sql.replace("{data}", str(self.data()).replace("'", "''"))


def pipelines(table: str, columns: str, pattern: str, query: str, options: str = "") -> dict[str, str]:
    """One table over files, and one view of it: from the files, and through the log."""
    return {way: f"CREATE TABLE {table} ({columns})\n"
                 f"WITH (connector = 'file', path = '{{data}}/{pattern}', storage = '{storage}', partitions = {FILES}{options});\n\n"
                 f"CREATE MATERIALIZED VIEW result AS\n{query.strip()};\n"
            for way, storage in STORAGES.items()}


def duckdb_json(table: str, columns: dict[str, str]) -> str:
    types = ", ".join(f'"{name}": \'{kind}\'' for name, kind in columns.items())
    return f"CREATE VIEW {table} AS FROM read_json('{{data}}/*.json', format = 'newline_delimited', columns = {{{types}}})"
