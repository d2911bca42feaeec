"""Iceberg tables are other people's: a source reads them by the specification, and a sink keeps what they have set."""

import gzip
import json
import os
import random
import threading
import uuid
from collections.abc import Callable
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from lake_writer import LakeWriter
from lakes import bag, clickhouse_rows, opened, pyiceberg_rows
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.expressions import EqualTo
from pyiceberg.expressions.literals import literal
from pyiceberg.schema import Schema
from pyiceberg.table import Table
from pyiceberg.types import DoubleType, IntegerType, LongType, NestedField, UUIDType
from test_iceberg import STOCK, arrives, change, copies, error, options, publish
from test_iceberg_deletes import follow
from werkzeug import Request, Response
from werkzeug.serving import make_server

from testbed.node import Refused, free_port
from testbed.support import Bare, seeds, until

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
    for gone, edit, left in [(1, lambda metadata: metadata["snapshots"][-1].update(summary={"operation": "append"}), [2, 3]),
                               (2, lambda metadata: metadata.update({"current-snapshot-id": -1}), [])]:
        bare.stop()
        lake.add([{"id": gone}], deleting_by=("id",))
        rewrite(lake, edit)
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
@pytest.mark.parametrize("count", [2])
def test_random_histories_of_another_writer(bare: Bare, folder: Path, count: int) -> None:
    bare.start()
    for seed in seeds(count):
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
        bare.sql(f"APPLY RELEASE $$CREATE MATERIALIZED VIEW v AS SELECT {columns} FROM t; CREATE SINK lake FROM v WITH ({options(folder / place)})$$ "
                 "WITH (accept = 'sink:lake')")
        arrives(bare, "v", folder / place)
    assert "until they are compacted" in str(bare.sql("ERASE FROM t WHERE id = 1 CONFIRM"))


def test_no_resync_replaces_the_only_copy_of_old_rows(bare: Bare, folder: Path) -> None:
    bare.start().sql(f"CREATE TABLE t (id int); CREATE SINK lake FROM t WITH ({options(folder / 'lake')}); INSERT INTO t VALUES (1)")
    arrives(bare, "t", folder / "lake")
    bare.sql("ALTER TABLE t SET (retention = '1 second')")
    until("the retention", lambda: [bare.command("snapshot", "create")] and not bare.sql("TABLE t"))
    with pytest.raises(Refused, match="a retention has deleted"):
        bare.sql("ALTER SINK lake RESYNC")


def test_a_sink_writes_partitions_and_resyncs_in_one_commit(bare: Bare, folder: Path) -> None:
    lake, dice = folder / "lake", random.Random(1)
    bare.start().sql(f"""CREATE TABLE t (id bigint PRIMARY KEY, name text, at timestamptz, day date, price numeric(9,2));
        CREATE SINK lake FROM t WITH ({options(lake)}, snapshots_kept = 100,
          partition_by = 'bucket(2, id), bucket(3, name), truncate(2, name), month(day), day, day(at), at, truncate(20, id)')""")
    for step in range(6):
        rows = [{"id": dice.randrange(-9, 9), "price": dice.randrange(-300, 300)} | dice.choice([
            {}, {"name": "größer", "at": "1969-12-31 23:59:59.5", "day": "1969-12-31"}, {"name": "a name that is too long for a bound", "at": "2026-03-01", "day": "2026-03-01"}]) for _ in range(8)]
        found = bare.sql("VERIFY lake", bare.append("t", rows)["token"])
        assert [row["result"] for row in found] == ["equal"], found
        if step == 3:
            bare.kill()
            bare.start()
    rows = bare.sql("SELECT id, price FROM t")
    until("the rows", lambda: {row["id"]: row["price"] for row in pyiceberg_rows(opened(lake))} == {row["id"]: row["price"] for row in rows})
    table = opened(lake)
    assert table.schema().identifier_field_ids == [1] and len(clickhouse_rows(lake, "id")) == len(rows)
    for task in table.scan().plan_files():
        for row in pq.read_table(task.file.file_path).to_pylist():
            for place, field in enumerate(table.spec().fields):
                source = table.schema().find_field(field.source_id)
                assert task.file.partition[place] == field.transform.transform(source.field_type)(None if row[source.name] is None else literal(row[source.name]).value)
    for condition in ("price > 128.00", "price <= -128.00", "name = 'a name that is too long for a bound'", "name > 'b'"):
        assert len(pyiceberg_rows(table, condition=condition)) == len(bare.sql(f"SELECT id FROM t WHERE {condition}"))
    assert not table.scan("price > 300.00").plan_files()
    bare.sql("ALTER SINK lake RESYNC")
    owner = table.properties["dataprism.sink"]
    later = until("the new copy", lambda: opened(lake).properties["dataprism.sink"] != owner and opened(lake)).snapshots()[len(table.snapshots()):]
    assert {len(opened(lake).scan(snapshot_id=own.snapshot_id).to_arrow()) for own in later} == {len(rows)}
    bare.sql(f"CREATE SOURCE back WITH ({options(lake)})")
    assert "other side" in str(found := bare.sql("VERIFY back")) and found[0]["result"] == "equal"


@pytest.mark.parametrize("count", [1])
def test_random_acts_of_the_owner_of_a_sinks_table(bare: Bare, folder: Path, count: int) -> None:
    bare.start()
    for seed in seeds(count):
        dice, lake, theirs = random.Random(seed), folder / f"t{seed}", set()
        publish(table := create(folder, lake.name, pa.schema([("note", pa.string()), ("amount", pa.int32()), ("id", pa.int32())]), {"owner": "lake team"}))
        catalog, names = table.catalog, {"note"}
        bare.sql(f"{STOCK}; CREATE SINK lake FROM stock WITH ({options(lake)}, snapshots_kept = 2)")
        for step in range(6):
            change(bare, dice)
            rows = bag(bare.sql("TABLE stock"))

            def is_equal(lake: Path = lake, rows: object = rows) -> bool:
                return bag(pyiceberg_rows(opened(lake), "id", "amount")) == rows

            until("the rows, or the reason", lambda: "RESYNC" in error(bare, "lake") or is_equal())
            if not until("a look", lambda: [is_equal()])[0]:
                bare.sql("ALTER SINK lake RESYNC")
                until("the rows", is_equal)
            bare.kill()
            version = max(int(path.name[1:].split(".")[0]) for path in lake.glob("metadata/v*.json"))
            table, before = catalog.register_table(f"shop.step{step}", f"{lake}/metadata/v{version}.metadata.json"), set(lake.rglob("*.parquet"))
            assert table.properties["owner"] == "lake team" and names <= set(table.schema().column_names) and theirs <= before
            match dice.randrange(5):
                case 0:
                    names.add(f"c{step}")
                    table.update_schema().add_column(f"c{step}", LongType()).commit()
                case 1 if not table.spec().fields:
                    table.update_spec().add_identity("amount").commit()
                case 2:
                    table.overwrite(table.scan().to_arrow())
                case 3 if table.snapshot_by_id(parent := table.current_snapshot().parent_snapshot_id):
                    table.manage_snapshots().rollback_to_snapshot(parent).commit()
                case _:
                    table.delete(f"amount = {dice.randrange(5)}")
            theirs |= set(lake.rglob("*.parquet")) - before
            os.link(table.metadata_location.removeprefix("file://"), lake / f"metadata/v{version + 1}.metadata.json")
            bare.start()
        bare.sql("DROP TABLE stock CASCADE")


def test_a_catalog_of_aws_gets_signed_requests_and_gives_out_keys(bare: Bare) -> None:
    uses = []

    @Request.application
    def answer(request: Request) -> Response:
        if request.path.startswith("/bucket"):
            uses.append((request.headers["X-Amz-Security-Token"], request.headers["Authorization"].split("=")[1].split("/")[0]))
            return Response(status=403)
        said = dict(part.split("=") for part in request.headers["Authorization"].split(" ", 1)[1].split(", "))
        signed = AWSRequest(request.method, url + request.environ["RAW_URI"], {name: request.headers[name] for name in said["SignedHeaders"].split(";")})
        signed.context["timestamp"] = request.headers["X-Amz-Date"]
        signer = SigV4Auth(Credentials("id", "secret"), "glue", "eu-west-1")
        if said["Signature"] != signer.signature(signer.string_to_sign(signed, signer.canonical_request(signed)), signed):
            return Response(status=403)
        key = {"s3.access-key-id": "vended", "s3.secret-access-key": "other", "s3.session-token": f"token {min(len(uses), 1)}"}
        return Response(json.dumps({"overrides": {"prefix": "a%3Ab"}, "storage-credentials": [{"prefix": "s3://bucket/t", "config": key}], "metadata": {
            "format-version": 2, "location": "s3://bucket/t", "schema": {"fields": [{"id": 1, "name": "id", "type": "int"}]}, "current-snapshot-id": 1,
            "snapshots": [{"snapshot-id": 1, "manifest-list": "s3://bucket/t/list.avro"}]}}))

    server = make_server("127.0.0.1", free_port(), answer, threaded=True)
    url = f"http://127.0.0.1:{server.port}"
    threading.Thread(target=server.serve_forever, daemon=True).start()
    bare.environment["DATAPRISM_SECRET_AWS"] = "secret"
    bare.start().sql(f"""CREATE SOURCE t (id int) WITH (connector = 'iceberg', catalog = '{url}', endpoint = '{url}', table = 'a.b.c', warehouse = '1:w/x',
        signing_name = 'glue', region = 'eu-west-1', access_key_id = 'id', secret_access_key = 'env:DATAPRISM_SECRET_AWS', vended_credentials = true)""")
    until("both keys", lambda: set(uses) == {("token 0", "vended"), ("token 1", "vended")})
    server.shutdown()


def test_files_have_the_statistics_that_another_writer_gives(bare: Bare, folder: Path) -> None:
    def statistics(table: Table) -> dict:
        [file] = [task.file for task in table.scan().plan_files()]
        assert set(file.column_sizes) == set(file.value_counts) and file.split_offsets
        return {name: dict(getattr(file, name)) for name in ("value_counts", "null_value_counts", "lower_bounds", "upper_bounds")}

    bare.start().sql(f"""CREATE TABLE t (n int, big bigint, ratio float8, price numeric(9,2), day date, at timestamptz, yes boolean, note text, blob bytea, nothing text);
        INSERT INTO t VALUES (-1, 5, 0.5, -1.5, '1969-01-01', '2026-01-01Z', true, repeat('é', 20), '\\x00', NULL),
            (7, NULL, -2, 300, '2026-01-01', '2026-01-02Z', false, 'a', '\\x{"01" * 20}', NULL);
        CREATE SINK lake FROM t WITH ({options(folder / "ours")})""")
    ours = until("the rows", lambda: pyiceberg_rows(own := opened(folder / "ours")) and own)
    theirs = create(folder, "theirs", ours.schema())
    theirs.append(ours.scan().to_arrow())
    assert statistics(ours) == statistics(theirs)
    assert ours.scan(row_filter="big IS NULL").to_arrow().num_rows == 1


def test_partitions_that_cannot_be_written_are_refused_at_once(bare: Bare, folder: Path) -> None:
    with pytest.raises(Refused, match="cannot partition by"):
        bare.start().sql(f"CREATE TABLE t (f float8); CREATE SINK lake FROM t WITH ({options(folder)}, partition_by = 'f')")


def test_a_sink_writes_into_the_owners_uuid_column(bare: Bare, folder: Path) -> None:
    table = create(folder, "codes", Schema(NestedField(1, "code", UUIDType())))
    publish(table)
    code = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
    bare.start().sql(f"CREATE TABLE t (code uuid); INSERT INTO t VALUES ('{code}'); CREATE SINK lake FROM t WITH ({options(folder / 'codes')})")
    until("the row", lambda: opened(folder / "codes").scan(row_filter=EqualTo("code", uuid.UUID(code))).count() == 1)
