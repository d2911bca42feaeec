"""Iceberg tables are other people's: a source reads them by the specification, and a sink keeps what they have set."""

import gzip
import json
import os
import random
import time
from collections.abc import Callable
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from lake_writer import LakeWriter
from lakes import opened, pyiceberg_rows
from node import Refused
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.schema import Schema
from pyiceberg.table import Table
from pyiceberg.types import DoubleType, IntegerType, LongType, NestedField
from support import Bare, until
from test_iceberg import STOCK, arrives, copies, error, options, publish
from test_iceberg_deletes import follow

pytestmark = pytest.mark.seconds(20)


def create(folder: Path, name: str, schema: pa.Schema | Schema, properties: dict[str, str] | None = None) -> Table:
    catalog = SqlCatalog("lake", uri="sqlite://", warehouse=f"file://{folder}")
    catalog.create_namespace("shop")
    return catalog.create_table(f"shop.{name}", schema, f"file://{folder}/{name}", properties=properties or {})


def rewrite(lake: LakeWriter, change: Callable[[dict], object]) -> None:
    """Commits, and puts changed metadata in the place of the writer's. It is compressed."""
    lake.commit()
    plain = lake.folder / f"metadata/v{len(lake.snapshots)}.metadata.json"
    change(metadata := json.loads(plain.read_text()))
    plain.with_name(f"v{len(lake.snapshots)}.gz.metadata.json").write_bytes(gzip.compress(json.dumps(metadata).encode()))
    plain.unlink()


def test_columns_that_files_lack_come_from_partitions_mappings_and_defaults(bare: Bare, folder: Path) -> None:
    def change(metadata: dict) -> None:
        metadata["schemas"][0]["fields"][2]["initial-default"] = "nobody"
        metadata["schemas"][0]["fields"].append({"id": 4, "name": "shape", "type": "geometry", "required": False})
        metadata["properties"] = {"schema.name-mapping.default": json.dumps([{"field-id": 1, "names": ["number"]}])}

    lake = LakeWriter(folder / "lake")
    lake.add([{"id": 1}], shop=7)
    lake.add([{"id": 2, "name": None}], shop=8)
    lake.add([{"id": 9}], shop=9)
    pq.write_table(pa.table({"number": [3], "name": ["not mapped"]}), imported := lake.folder / "imported.parquet")
    lake.enter(imported, 0, 1, 5)
    lake.commit()
    lake.add([{"shop": 9}], deleting_by=("shop",))
    rewrite(lake, change)
    follow(bare.start(), "copy", lake.folder)
    copies(bare, "copy", [{"id": 1, "shop": 7, "name": "nobody"}, {"id": 2, "shop": 8, "name": None}, {"id": 3, "shop": 5, "name": "nobody"}])
    bare.sql(f"CREATE SOURCE shapes (shape text) WITH ({options(lake.folder)})")
    until("the refusal", lambda: "has the type geometry" in error(bare, "shapes"))


def test_a_source_goes_by_the_files_and_not_by_the_label(bare: Bare, folder: Path) -> None:
    lake, large = LakeWriter(folder / "lake"), "x" * 1_100_000
    lake.add([{"id": 1, "name": "a"}, {"id": 2, "name": large}, {"id": 3, "name": "c"}])
    lake.commit()
    bare.start().sql(f"CREATE SOURCE copy (id bigint PRIMARY KEY) WITH ({options(lake.folder)})")
    copies(bare, "copy", [{"id": 1}, {"id": 2}, {"id": 3}])
    for gone, change, left in [(1, lambda metadata: metadata["snapshots"][-1].update(summary={"operation": "append"}), [2, 3]),
                               (2, lambda metadata: metadata.update({"current-snapshot-id": -1}), [])]:
        bare.stop()
        lake.add([{"id": gone}], deleting_by=("id",))
        rewrite(lake, change)
        copies(bare.start(), "copy", [{"id": number} for number in left])


class History:
    """Random changes by PyIceberg. After each, no key is there twice."""

    def __init__(self, folder: Path, seed: int) -> None:
        self.dice, self.step = random.Random(seed), 0
        point = pa.struct([("x", pa.float32()), ("y", pa.int64())])
        schema = pa.schema([("id", pa.int32()), ("shop", pa.int64()), ("step", pa.int64()), ("point", point), ("path", pa.list_(point))])
        self.table = create(folder, f"t{seed}", schema, {"format-version": self.dice.choice("12")})
        self.upsert()

    def rows(self) -> pa.Table:
        def point(kind: pa.DataType) -> dict | None:
            return self.dice.choice([None, *[{field.name: 0.1 if pa.types.is_floating(field.type) else self.dice.randrange(9) for field in kind}] * 3])

        schema, self.step = self.table.schema().as_arrow(), self.step + 1
        return pa.Table.from_pylist([{"id": number, "shop": self.dice.randrange(2), "step": self.step, "point": point(schema.field("point").type),
                                      "path": [point(schema.field("path").type.value_type)]} for number in self.dice.sample(range(-6, 6), 4)], schema)

    def upsert(self) -> None:
        """The new versions come first. Then either they go, or the old ones."""
        self.table.append(rows := self.rows())
        self.table.delete(f"id IN {tuple(rows['id'].to_pylist())} AND step {self.dice.choice('<<=')} {self.step}")

    def delete(self) -> None:
        self.table.delete(f"id > {self.dice.randrange(6)}")

    def overwrite(self) -> None:
        self.table.overwrite(self.dice.choice([self.rows(), self.table.scan().to_arrow()]))

    def partition(self) -> None:
        if not self.table.spec().fields:
            self.table.update_spec().add_identity("shop").commit()

    def evolve(self) -> None:
        self.step += 1
        path = self.dice.choice([("point",), ("path", "element")])
        last = self.table.schema().find_field(".".join(path)).field_type.fields[-1].name
        with self.table.update_schema() as change:
            change.update_column((*path, "x"), DoubleType()).update_column("id", LongType())
            if self.dice.random() < 0.5:
                change.rename_column((*path, last), f"y{self.step}")
            else:
                change.delete_column((*path, last)).add_column((path[0], last), LongType())


def rounded(value: object) -> object:
    """A `float` that was not widened is 0.1, where Python has its digits as a double."""
    return json.loads(json.dumps(value, sort_keys=True, default=float), parse_float=lambda text: round(float(text), 6))


@pytest.mark.filterwarnings("ignore:Delete operation did not match")
@pytest.mark.seconds(60)
@pytest.mark.parametrize("count", [2, pytest.param(int(os.environ.get("ICEBERG_HISTORIES", "30")), marks=pytest.mark.long)])
def test_random_histories_of_another_writer(bare: Bare, folder: Path, count: int) -> None:
    bare.start()
    for seed in range(count):
        history, place = History(folder, seed), options(folder / f"t{seed}")
        publish(history.table)
        bare.sql(f"CREATE SOURCE early{seed} (id bigint PRIMARY KEY, shop bigint, step bigint) WITH ({place})")
        for step in [*history.dice.choices([history.upsert, history.delete, history.overwrite, history.partition, history.evolve], [4, 1, 1, 1, 2], k=7), history.evolve]:
            before = history.table.metadata_location
            step()
            if history.table.metadata_location != before:
                publish(history.table)
            copies(bare, f"early{seed}", history.table.scan(selected_fields=("id", "shop", "step")).to_arrow().to_pylist())
        bare.sql(f"CREATE SOURCE late{seed} WITH ({place})")
        rows = rounded(history.table.scan().to_arrow().sort_by("id").to_pylist())
        until("all rows", lambda seed=seed, rows=rows: len(bare.sql(f"TABLE late{seed}")) == len(rows))
        assert rounded(bare.sql(f"TABLE late{seed} ORDER BY id")) == rows, seed
        bare.sql(f"DROP SOURCE early{seed}; DROP SOURCE late{seed}")


def test_a_sink_keeps_the_schema_and_the_history_that_the_owner_has_set(bare: Bare, folder: Path) -> None:
    fields = [NestedField(1, "id", IntegerType(), required=True, doc="the item"), NestedField(2, "amount", IntegerType(), required=True)]
    publish(create(folder, "fits", Schema(*fields, identifier_field_ids=[1]), {"history.expire.max-snapshot-age-ms": "86400000"}))
    publish(create(folder, "other", Schema(fields[0])))
    bare.start().sql(f"{STOCK}; CREATE MATERIALIZED VIEW shown AS TABLE stock")
    for name in ("fits", "other"):
        bare.sql(f"CREATE SINK {name} FROM shown WITH ({options(folder / name)}, snapshots_kept = 1)")
    until("the refusal", lambda: "has the columns (id integer)" in error(bare, "other"))
    bare.sql("DROP SINK other")
    seen = []
    for number in range(8):
        bare.sql(f"INSERT INTO stock VALUES ({number}, 1)")
        arrives(bare, "shown", folder / "fits")
        seen.append(opened(folder / "fits"))
    assert [len(pyiceberg_rows(table)) for table in seen] == [*range(1, 9)]
    bare.sql("CREATE OR REPLACE MATERIALIZED VIEW shown AS SELECT *, 1 AS added FROM stock")
    arrives(bare, "shown", folder / "fits")
    schema = opened(folder / "fits").schema()
    assert ([*schema.fields[:2]], schema.identifier_field_ids) == (fields, [1])
    bare.sql("INSERT INTO stock VALUES (9, NULL)")
    until("the refusal", lambda: 'column "amount" is required' in error(bare, "fits"))


def test_a_sink_follows_a_release_that_changes_no_row(bare: Bare, folder: Path) -> None:
    bare.start().sql("CREATE TABLE t (id int, email text); INSERT INTO t VALUES (1, 'a@example.com')")
    for columns, place in [("id, email", "first"), ("id", "first"), ("id, NULL::text AS email", "first"), ("id", "second")]:
        bare.sql(f"APPLY RELEASE $$CREATE MATERIALIZED VIEW v AS SELECT {columns} FROM t; CREATE SINK lake FROM v WITH ({options(folder / place)})$$")
        arrives(bare, "v", folder / place)
    assert "until they are compacted" in str(bare.sql("ERASE FROM t WHERE id = 1 CONFIRM"))


def test_no_resync_replaces_the_only_copy_of_old_rows(bare: Bare, folder: Path) -> None:
    bare.start().sql(f"CREATE TABLE t (id int); CREATE SINK lake FROM t WITH ({options(folder / 'lake')}); INSERT INTO t VALUES (1)")
    arrives(bare, "t", folder / "lake")
    bare.sql("ALTER TABLE t SET (retention = '1 second')")
    until("the retention", lambda: (bare.command("snapshot", "create"), time.sleep(0.3)) and not bare.sql("TABLE t"))
    with pytest.raises(Refused, match="a retention has deleted"):
        bare.sql("ALTER SINK lake RESYNC")
