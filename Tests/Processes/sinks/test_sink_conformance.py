"""Databases, Redis, ClickHouse and OpenSearch keep the contract of sinks."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import stores
from sink_conformance import Sink, Target

from testbed.brokers import Redis
from testbed.databases import Database, database
from testbed.support import Bare


class Table(Target):
    def __init__(self, db: Database) -> None:
        self.db, self.crash = db, db.crash

    def connection(self) -> dict[str, str]:
        return {"connector": self.db.connector} | self.db.options()

    def options(self) -> dict[str, str]:
        return {"table": "t"}

    def rows(self) -> dict[int, str]:
        return dict(self.db("SELECT 1 FROM information_schema.tables WHERE table_name = 't'") and self.db("SELECT id, note FROM t"))

    def put(self, key: int, note: str | None) -> None:
        self.db(f"DELETE FROM t WHERE id = {key}", *[f"INSERT INTO t VALUES ({key}, '{note}')"] * bool(note))

    def empty(self) -> None:
        self.db("TRUNCATE t")

    def drop(self) -> None:
        self.db("DROP TABLE t")

    def replace(self) -> None:
        self.db("DROP TABLE t, _dataprism_sinks")


class Keys(Target):
    def __init__(self, folder: Path, kind: str) -> None:
        self.server, self.kind = Redis(folder).start(), kind
        self.client = self.server.client()
        self.empty = self.drop = self.replace = self.client.flushall

    def connection(self) -> dict[str, str]:
        return {"connector": "redis"} | self.server.connection

    def options(self) -> dict[str, str]:
        return {"prefix": "t:", "type": self.kind}

    def rows(self) -> dict[int, str]:
        return {int(key[2:]): (self.client.hgetall(key) if self.kind == "hash" else json.loads(self.client.get(key) or "{}")).get("note")
                for key in self.client.keys("t:*")}

    def put(self, key: int, note: str | None) -> None:
        self.client.delete(f"t:{key}")
        if note and self.kind == "hash":
            self.client.hset(f"t:{key}", "note", note)
        elif note:
            self.client.set(f"t:{key}", b"\xff no JSON")

    def crash(self, saves: bool = False, restores: bool = False) -> None:
        self.server.kill()
        folders = [self.server.folder / "appendonlydir", self.server.folder / "saved"]
        shutil.copytree(*(folders if saves else folders[::-1]), dirs_exist_ok=True)
        self.server.start()


@pytest.fixture
def target(request: pytest.FixtureRequest, folder: Path) -> Iterator[Target]:
    if request.param in ("string", "hash"):
        yield Keys(folder, request.param)
    elif request.param in ("postgres", "mysql"):
        with database(request.param) as db:
            yield Table(db)
    else:
        with getattr(stores, request.param)(folder) as store:
            yield store


@pytest.mark.parametrize("target", ["hash", *(pytest.param(name, marks=[pytest.mark.seconds(90)])
                                              for name in ("string", "postgres", "mysql", "clickhouse", "opensearch"))], indirect=True)
def test_a_target_is_true_or_the_sink_says_why(bare: Bare, target: Target) -> None:
    bare.environment |= stores.SECRETS
    sink = Sink(bare.start(), target)
    assert bare.sql("CHECK CONNECTOR out")[-1]["text"] == "ok"
    sink.check_verifying()
    sink.check_losses()


@pytest.mark.parametrize("target", ["hash", "postgres", "mysql", *(pytest.param(name, marks=[pytest.mark.seconds(60)])
                                                                   for name in ("clickhouse", "opensearch"))], indirect=True)
def test_a_new_sink_refuses_other_peoples_rows(bare: Bare, target: Target) -> None:
    bare.environment |= stores.SECRETS
    Sink(bare.start(), target).check_other_peoples_rows()
