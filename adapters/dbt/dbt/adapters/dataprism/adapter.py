"""PostgreSQL's adapter, but models go into a release, and queries read its staged versions."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import psycopg
from dbt.adapters.base import BaseRelation, available
from dbt.adapters.postgres import PostgresAdapter, PostgresConnectionManager, PostgresCredentials

from .model import Model, stored_name
from .release import Release


@dataclass
class DataprismCredentials(PostgresCredentials):
    gate: bool = True
    keep: str = "1 hour"

    @property
    def type(self) -> str:
        return "dataprism"

    def _connection_keys(self) -> tuple[str, ...]:
        return (*super()._connection_keys(), "gate", "keep")

    def connect(self) -> psycopg.Connection:
        """Unlike dbt's driver, this one sends arguments apart from the statement. So a project may be longer than a statement."""
        names = ["host", "port", "user", "password", "connect_timeout", "sslmode", "sslcert", "sslkey", "sslrootcert", "application_name"]
        return psycopg.connect(dbname=self.database, autocommit=True, prepare_threshold=None, **{name: getattr(self, name) for name in names})


class DataprismConnections(PostgresConnectionManager):
    TYPE = "dataprism"
    pending: Release

    def add_query(self, sql: str, *arguments: Any, **options: Any) -> Any:
        with self.pending.reading(sql) as staged:
            return super().add_query(staged.redirect(sql), *arguments, **options)


class DataprismAdapter(PostgresAdapter):
    ConnectionManager = DataprismConnections

    def __init__(self, config: Any, context: Any) -> None:
        super().__init__(config, context)
        target = config.credentials
        self.release = self.connections.pending = Release(target.connect, f"dbt {config.project_name} in {target.schema}", target.keep)

    @available
    def declare(self, node: str, relation: BaseRelation, kind: str, body: str, config: Any, caller: Callable[[], str]) -> str:
        """Adds a model to the release. `caller` is the body of Jinja's call block, which runs after the switch."""
        indexes = [self.parse_index(index) for index in config.get("indexes") or []]
        self.release.add(Model(node, relation, kind, body, config.get("options") or {}, indexes, config.get("gate"), caller))
        return ""

    @available
    def commit_if_open(self) -> None:
        if self.connections.get_thread_connection().transaction_open:
            self.connections.commit()

    @available.parse_list
    def get_columns_in_relation(self, relation: BaseRelation) -> list[Any]:
        with self.release.reading(str(relation)) as staged:
            if place := staged.places.get(stored_name(relation)):
                relation = self.Relation.create(relation.database, *place)
            return super().get_columns_in_relation(relation)

    def cancel_open_connections(self) -> list[str]:
        self.release.cancel()
        return super().cancel_open_connections()

    def cleanup_connections(self) -> None:
        self.release.close()
        super().cleanup_connections()
