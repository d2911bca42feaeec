"""PostgreSQL's adapter, but models go into a release, and queries read its staged versions."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import psycopg
from dbt.adapters.base import BaseRelation, available
from dbt.adapters.postgres import PostgresAdapter, PostgresConnectionManager, PostgresCredentials, PostgresRelation
from dbt_common.exceptions import DbtConfigError

from .model import Model, stored_name
from .release import Release


@dataclass
class DataprismCredentials(PostgresCredentials):
    gate: bool = True
    keep: str = "1 hour"
    # Profiles for 0.6.0 may set this. It has no effect, because every harmful effect needs consent.
    consent: bool = False
    accept: str = ""

    @property
    def type(self) -> str:
        return "dataprism"

    def _connection_keys(self) -> tuple[str, ...]:
        return (*super()._connection_keys(), "gate", "keep", "accept")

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


class DataprismRelation(PostgresRelation):
    @property
    def is_view(self) -> bool:
        """So an incremental model takes the place of a `table`, and does not write to it."""
        return self.type in ("view", "materialized_view")


class DataprismAdapter(PostgresAdapter):
    Relation = DataprismRelation
    ConnectionManager = DataprismConnections

    def __init__(self, config: Any, context: Any) -> None:
        super().__init__(config, context)
        # For `dbt debug`, there is only a profile.
        target, project = config.credentials, getattr(config, "project_name", "")
        if target.search_path not in (None, "", "public"):
            raise DbtConfigError(f"A release cannot use the profile's search_path ({target.search_path}). Remove it, and name the schemas in the models.")
        self.release = self.connections.pending = Release(target.connect, f"dbt {project} in {target.schema}", target.keep, target.accept)

    @available
    def declare(self, node: str, relation: BaseRelation, kind: str, body: str, config: Any, caller: Callable[[], str]) -> str:
        """Adds a model to the release, and returns its statements. `caller` is the body of Jinja's call block, which runs after the switch."""
        indexes = [self.parse_index(index) for index in config.get("indexes") or []]
        model = Model(node, relation, kind, body, config.get("options") or {}, indexes, config.get("gate"), caller)
        self.release.add(model)
        return model.text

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

    def rename_relation(self, from_relation: BaseRelation, to_relation: BaseRelation) -> None:
        self.release.forget(stored_name(from_relation))
        super().rename_relation(from_relation, to_relation)

    def cancel_open_connections(self) -> list[str]:
        self.release.cancel()
        return super().cancel_open_connections()

    def cleanup_connections(self) -> None:
        self.release.close()
        super().cleanup_connections()
