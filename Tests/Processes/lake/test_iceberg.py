"""Iceberg tables as sinks and sources, with PyIceberg on the other side."""

import datetime
import json
import os
import random
import shutil
import threading
import urllib.request
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pytest
from lake_writer import LakeWriter
from lakes import KEY, SECRET, bag, clickhouse_rows, duckdb_rows, opened, pyiceberg_rows, s3_settings, seaweedfs
from mirrors import accept, alert, logged
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.table import Table
from test_archive import AT_ONCE, archive, move
from werkzeug import Request, Response
from werkzeug.serving import make_server

from testbed.node import Node, Refused, free_port
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(20)
STOCK = "CREATE TABLE stock (id int PRIMARY KEY, amount int)"


def options(place: Path) -> str:
    return f"connector = 'iceberg', folder = '{place}', interval = '20 milliseconds'"


def error(node: Node, name: str) -> str:
    return json.loads(node.request("GET", "/status")[2])["connectors"].get(name, {}).get("lastError") or ""


def arrives(node: Node, view: str, table: Path | Callable[[], Table]) -> None:
    rows = bag(node.sql(f"TABLE {view}"))
    until(f"the rows of {view}", lambda: bag(pyiceberg_rows(table() if callable(table) else opened(table))) == rows)


def copies(node: Node, source: str, rows: list[dict]) -> None:
    until(f"the rows of {source}", lambda: bag(node.sql(f"TABLE {source}")) == bag(rows))


def change(node: Node, dice: random.Random) -> None:
    rows = [{"id": dice.randrange(300), "amount": dice.randrange(5), "_deleted": dice.random() < 0.2} for _ in range(40)]
    node.sql("SELECT FROM stock LIMIT 0", after=node.append("stock", rows)["token"])


def test_sinks_and_a_source_follow_changes_kills_and_releases(bare: Bare, folder: Path) -> None:
    views, dice = {"keyed": "SELECT id, amount{} FROM stock", "twins": "SELECT amount{} FROM stock"}, random.Random(1)
    bare.start().sql(STOCK)
    for name, query in views.items():
        bare.sql(f"CREATE MATERIALIZED VIEW {name} AS {query.format('')}; CREATE SINK {name}_out FROM {name} WITH ({options(folder / name)}, snapshots_kept = 3)")
        arrives(bare, name, folder / name)
    bare.sql(f"CREATE SOURCE back (id int PRIMARY KEY, amount bigint) WITH ({options(folder / 'keyed')})")
    for step in range(16):
        change(bare, dice)
        if step in (4, 11):
            bare.kill()
            bare.start()
        for name, query in views.items():
            if step == 8:
                bare.sql(f"CREATE OR REPLACE MATERIALIZED VIEW {name} AS " + query.format("::bigint, nullif(amount, 2)::text AS added"))
            arrives(bare, name, folder / name)
        copies(bare, "back", bare.sql("TABLE stock"))
    assert bag(duckdb_rows(opened(folder / "keyed"), "id, amount, added")) == bag(bare.sql("TABLE keyed"))
    assert [(field.field_id, str(field.field_type)) for field in opened(folder / "twins").schema().fields] == [(1, "long"), (2, "string")]
    until("few files", lambda: len(list(folder.glob("keyed/*/*"))) < 60)


def test_values_arrive_exactly_or_stop_the_sink(bare: Bare, folder: Path) -> None:
    values = {
        "true": True, "7::smallint": 7, "1.5::real": 1.5, "(-1.5)::numeric(9,2)": Decimal("-1.50"), "1e25::numeric(30,1)": Decimal("1e25"), "1.50": "1.50",
        r"'\x00ff'::bytea": b"\0\xff", "'2026-02-28'::date": datetime.date(2026, 2, 28), "'01:02'::time": datetime.time(1, 2),
        "'2026-01-01 01:00+01'::timestamptz": datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC), """'{"a":1}'::jsonb""": '{"a": 1}',
        "ARRAY[1, NULL]": [1, None], "ARRAY['é', '']": ["é", ""], "'{}'::int[]": [], "NULL::text": None, "''": "",
    }
    columns = ", ".join(f'{value} AS "c {number}"' for number, value in enumerate(values))
    bare.start().sql(f"""CREATE TABLE prices (id int PRIMARY KEY, price numeric(5,1)); CREATE MATERIALIZED VIEW wide AS SELECT price, {columns} FROM prices;
                         CREATE SINK lake FROM wide WITH ({options(folder / 'lake')})""")
    bare.sql("INSERT INTO prices VALUES (1, 'NaN')")
    until("the refusal", lambda: 'column "price" has the value NaN' in error(bare, "lake"))
    for price in (1, 2):
        bare.sql(f"UPDATE prices SET price = {price}")
        bare.sql("ALTER SINK lake RESUME")
        until("the row", lambda price=price: [[*row.values()] for row in pyiceberg_rows(opened(folder / "lake"))] == [[price, *values.values()]])


def test_a_sink_says_when_the_table_is_not_its_own(bare: Bare, folder: Path) -> None:
    dice, lake = random.Random(2), folder / "lake"
    bare.start().sql(f"{STOCK}; CREATE SINK lake FROM stock WITH ({options(lake)})")
    for step in range(2):
        change(bare, dice)
        arrives(bare, "stock", lake)
        bare.stop()
        shutil.copytree(lake, folder / f"saved{step}")
        bare.start()
    assert bag(clickhouse_rows(lake, "*")) == bag(bare.sql("TABLE stock"))
    with pytest.raises(Refused, match="has not written"):
        bare.sql(f"CREATE SINK second FROM stock WITH ({options(lake)})")
    for reason in ("rolled back", "is gone"):
        bare.sql("ALTER SINK lake PAUSE")
        shutil.rmtree(lake)
        if reason == "rolled back":
            shutil.copytree(folder / "saved0", lake)
        change(bare, dice)
        bare.sql("ALTER SINK lake RESUME")
        until("the refusal", lambda reason=reason: reason in error(bare, "lake"))
        bare.sql("ALTER SINK lake RESYNC")
        arrives(bare, "stock", lake)


def publish(table: Table) -> None:
    """Gives the present metadata of a catalog's table the name that it would have without a catalog."""
    path = Path(table.metadata_location.removeprefix("file://"))
    os.link(path, path.with_name(f"v{int(path.name[:5]) + 1}.metadata.json"))


@pytest.mark.parametrize("version", ["1", "2"])
def test_a_source_reads_what_another_engine_writes(bare: Bare, folder: Path, version: str) -> None:
    def rows(*ids: int, name: str = "name") -> list[dict]:
        return [{"id": number, "shop": number % 2, name: f"n{number}", "tags": ["a"], "place": {"city": "Oslo"}} for number in ids]

    catalog = SqlCatalog("lake", uri="sqlite://", warehouse=f"file://{folder}")
    catalog.create_namespace("shop")
    table = catalog.create_table("shop.orders", pa.Table.from_pylist(rows(1)).schema, f"file://{folder}/orders", properties={"format-version": version})
    table.update_spec().add_identity("shop").commit()
    table.append(pa.Table.from_pylist(rows(1, 2, 3)))
    with pytest.raises(Refused, match="belongs to a catalog"):
        bare.start().sql(f"CREATE SOURCE plain WITH ({options(folder / 'orders')})")
    publish(table)
    bare.sql(f"CREATE SOURCE plain WITH ({options(folder / 'orders')})")
    bare.sql(f"CREATE SOURCE keyed (id int PRIMARY KEY, shop int, name text, tags text[], place jsonb) WITH ({options(folder / 'orders')})")
    for name in ("plain", "keyed"):
        copies(bare, name, rows(1, 2, 3))
    bare.kill()
    table.update_schema().rename_column("name", "title").commit()
    table.append(pa.Table.from_pylist(rows(4, name="title")))
    table.delete("id = 1")
    publish(table)
    copies(bare.start(), "keyed", rows(2, 3, 4))
    until("the refusal", lambda: "primary key" in error(bare, "plain"))
    copies(bare, "plain", rows(1, 2, 3, 4))
    table.overwrite(pa.Table.from_pylist(rows(4, 5, name="title")))
    table.maintenance.expire_snapshots().older_than(datetime.datetime.now(datetime.UTC)).commit()
    publish(table)
    copies(bare, "keyed", rows(4, 5))
    shutil.copytree(folder / "orders/metadata", folder / "stranger/metadata")
    with pytest.raises(Refused, match="which is not in"):
        bare.sql(f"CREATE SOURCE stranger WITH ({options(folder / 'stranger')})")


@pytest.mark.seconds(60)
def test_a_rest_catalog_with_another_engine_that_compacts(bare: Bare, folder: Path) -> None:
    (url, s3), dice = seaweedfs(folder), random.Random(3)
    catalog = RestCatalog("lake", uri=url, **s3_settings(s3))
    bare.environment["DATAPRISM_SECRET_S3"] = SECRET
    bare.start().sql(f"""{STOCK}; CREATE MATERIALIZED VIEW shown AS TABLE stock; CREATE CONNECTION lake WITH (
        connector = 'iceberg', catalog = '{url}', endpoint = '{s3}', access_key_id = '{KEY}', secret_access_key = 'env:DATAPRISM_SECRET_S3')""")
    place = "connection = 'lake', table = 'shop.stock', interval = '100 milliseconds'"
    bare.sql(f"CREATE SINK written FROM shown WITH ({place}, snapshots_kept = 2)")
    until("the table", lambda: catalog.table_exists("shop.stock"))
    bare.sql(f"CREATE SOURCE back (id int PRIMARY KEY, amount int) WITH ({place})")
    for step in range(12):
        change(bare, dice)
        arrives(bare, "shown", lambda: catalog.load_table("shop.stock"))
        if step in (1, 6):
            until("an idle sink", lambda: not json.loads(bare.request("GET", "/status")[2])["connectors"]["written"]["lag"])
            table = catalog.load_table("shop.stock")
            table.overwrite(table.scan().to_arrow().sort_by("amount"))
        if step == 8:
            bare.sql("CREATE OR REPLACE MATERIALIZED VIEW shown AS SELECT *, 1 AS added FROM stock")
    copies(bare, "back", bare.sql("TABLE stock"))
    assert len(catalog.load_table("shop.stock").snapshots()) < 8
    bare.sql("ALTER SINK written PAUSE")
    table = catalog.load_table("shop.stock")
    table.append(table.scan(limit=1).to_arrow())
    change(bare, dice)
    bare.sql("ALTER SINK written RESUME")
    until("the refusal", lambda: "somebody has added" in error(bare, "written"))
    bare.sql("ALTER SINK written RESYNC")
    arrives(bare, "shown", lambda: catalog.load_table("shop.stock"))


@pytest.mark.seconds(60)
def test_a_sink_and_an_archive_in_a_real_bucket(bare: Bare, folder: Path) -> None:
    (_, s3), dice = seaweedfs(folder), random.Random(5)
    urllib.request.urlopen(urllib.request.Request(f"{s3}/shop", method="PUT"))
    bare.environment |= {"DATAPRISM_SECRET_S3": SECRET, "AWS_ENDPOINT_URL": s3, "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    bare.extra = ["--archive", "s3://shop/history"]
    place = f"""connector = 'iceberg', path = 's3://shop/lake', endpoint = '{s3}', access_key_id = '{KEY}', secret_access_key = 'env:DATAPRISM_SECRET_S3',
                interval = '100 milliseconds'"""
    bare.start().sql(f"{STOCK} WITH ({AT_ONCE}); CREATE MATERIALIZED VIEW shown AS TABLE stock; CREATE SINK lake FROM shown WITH ({place})")
    for columns in ("id, amount AS renamed", "id", "id, amount"):
        change(bare, dice)
        bare.sql(f"CREATE OR REPLACE MATERIALIZED VIEW shown AS SELECT {columns} FROM stock")
        arrives(bare, "shown", lambda: opened("s3://shop/lake", s3_settings(s3)))
    bare.sql(f"CREATE SOURCE back WITH ({place})")
    copies(bare, "back", rows := bare.sql("TABLE stock"))
    move(bare, "stock")
    bare.command("verify", "shown", "--url", bare.url)

    def newest_versions() -> list[dict]:
        versions = sorted(pyiceberg_rows(opened(archive(bare, "stock")["location"], s3_settings(s3))), key=lambda row: row["_log_offset"])
        return [{"id": row["id"], "amount": row["amount"]} for row in {row["id"]: row for row in versions}.values() if not row["_is_deletion"]]

    until("all versions", lambda: bag(newest_versions()) == bag(rows))


def test_a_catalog_gets_a_token_and_a_new_one_when_that_expires(bare: Bare, folder: Path) -> None:
    lake, token = LakeWriter(folder / "lake"), "first"

    @Request.application
    def answer(request: Request) -> Response:
        if (request.path, request.form.get("client_id"), request.form.get("client_secret")) == ("/v1/oauth/tokens", "me", "a&b"):
            return Response(json.dumps({"access_token": token}))
        if request.headers.get("Authorization") != f"Bearer {token}":
            return Response(status=401)
        table = {"metadata": json.loads(max(lake.folder.glob("metadata/*.json")).read_text())}
        return Response(json.dumps({"/v1/config?warehouse=w": {"overrides": {"prefix": "p"}}, "/v1/p/namespaces/a\x1fb/tables/c?": table}[request.full_path]))

    server = make_server("127.0.0.1", free_port(), answer, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    bare.environment |= {"DATAPRISM_SECRET_CLIENT": "a&b", "DATAPRISM_SECRET_TOKEN": token}
    lake.commit()
    bare.start()
    for name, login in {"given": "token = 'env:DATAPRISM_SECRET_TOKEN'", "asked": "client_id = 'me', client_secret = 'env:DATAPRISM_SECRET_CLIENT'"}.items():
        bare.sql(f"CREATE SOURCE {name} (id bigint) WITH ({options(lake.folder)}, catalog = 'http://127.0.0.1:{server.port}', warehouse = 'w', table = 'a.b.c', {login})")
    token = "second"
    lake.add([{"id": 1}])
    lake.commit()
    copies(bare, "asked", [{"id": 1}])
    until("the refusal", lambda: "401" in error(bare, "given"))
    server.shutdown()


@pytest.mark.seconds(100)
def test_a_million_keys_through_many_commits_and_kills(bare: Bare, folder: Path) -> None:
    """$ICEBERG_COMMITS gives another number than 200. After every 40th push, the node is killed."""
    dice, lake, amounts = random.Random(4), folder / "lake", [0] * 1_000_000
    bare.start().sql(STOCK)
    for first in range(0, len(amounts), 100_000):
        bare.sql(f"INSERT INTO stock SELECT n, 0 FROM generate_series({first}, {first + 99_999}) n")
    bare.sql(f"CREATE SINK lake FROM stock WITH ({options(lake)})")

    def epoch() -> int:
        version = (lake / "metadata/version-hint.text").read_text()
        return int(json.loads((lake / f"metadata/v{version}.metadata.json").read_text())["properties"].get("dataprism.epoch", 0))

    written, most = until("the first batch", epoch), 0
    for step in range(1, int(os.environ.get("ICEBERG_COMMITS", "200")) + 1):
        ids, before = dice.sample(range(len(amounts)), 300), set(lake.glob("*/*"))
        bare.append("stock", [{"id": number, "amount": step} for number in ids])
        for number in ids:
            amounts[number] = step
        if step % 40 == 0:
            # At any point of a commit.
            files = dice.randrange(7)
            while len(set(lake.glob("*/*")) - before) < files and not error(bare, "lake"):
                pass
            bare.kill()
            bare.start()
        written = until("the commit", lambda written=written: (now := epoch()) > written and now)
        most = max(most, len(before))
        assert most < 200
        if step % 200 == 0:
            table = opened(lake)
            assert table.scan().to_arrow().sort_by("id").to_pydict() == {"id": [*range(len(amounts))], "amount": amounts}
            assert duckdb_rows(table, "list(amount ORDER BY id) AS amounts") == [{"amounts": amounts}]
    print(f"at most {most} files")


def test_a_sink_leaves_the_files_of_another_table_in_its_folder(bare: Bare, folder: Path) -> None:
    lake, create = folder / "lake", f"CREATE SINK lake FROM stock WITH ({options(folder / 'lake')})"
    bare.start().sql(f"{STOCK}; INSERT INTO stock VALUES (1, 5); {create}")
    arrives(bare, "stock", lake)
    bare.sql("DROP SINK lake")
    kept = opened(lake)
    # As if a catalog had renamed the table: its files stay, and its name is free.
    for path in lake.glob("metadata/*"):
        if path.suffix != ".avro":
            path.unlink()
    bare.sql(create)
    for number in range(2, 5):
        bare.sql(f"INSERT INTO stock VALUES ({number}, 6)")
        arrives(bare, "stock", lake)
    assert pyiceberg_rows(kept) == [{"id": 1, "amount": 5}]


def test_a_source_declines_a_column_and_copies_it_later(bare: Bare, folder: Path) -> None:
    catalog = SqlCatalog("lake", uri="sqlite://", warehouse=f"file://{folder}")
    catalog.create_namespace("shop")
    table = catalog.create_table("shop.t", pa.schema([("id", pa.int64()), ("a", pa.string()), ("Card", pa.string())]), f"file://{folder}/t")
    table.append(pa.Table.from_pylist([{"id": 1, "a": "shown", "Card": "secret"}], table.schema().as_arrow()))
    publish(table)
    bare.start().sql(f"CREATE SOURCE t (PRIMARY KEY (id)) WITH ({options(folder / 't')}, declined_columns = 'card')")
    copies(bare, "t", [{"id": 1, "a": "shown"}])
    assert "shown" in logged(bare, "t") and "secret" not in logged(bare, "t")
    bare.sql("ALTER SOURCE t FOLLOW COLUMN card")
    copies(bare, "t", pyiceberg_rows(table))


def test_a_source_follows_changes_of_the_schema(bare: Bare, folder: Path) -> None:
    catalog = SqlCatalog("lake", uri="sqlite://", warehouse=f"file://{folder}")
    catalog.create_namespace("shop")
    table = catalog.create_table("shop.t", pa.schema([("id", pa.int64()), ("a", pa.string())]), f"file://{folder}/t")

    def append(**row: object) -> None:
        table.append(pa.Table.from_pylist([row], table.schema().as_arrow()))
        publish(table)
    append(id=1, a="old")
    bare.start().sql(f"CREATE SOURCE t (PRIMARY KEY (id)) WITH ({options(folder / 't')})")
    copies(bare, "t", pyiceberg_rows(table))
    table.update_schema().union_by_name(pa.schema([("b", pa.string())])).commit()
    append(id=2, a="old", b="new")
    copies(bare, "t", last := pyiceberg_rows(table))
    table.update_schema().delete_column("a").commit()
    append(id=3)
    until("an alert", lambda: "last good rows" in alert(bare, "t"))
    assert bag(bare.sql("TABLE t")) == bag(last)
    accept(bare, "t", 'no column "a"')
    bare.sql("FINISH RELEASE")
    copies(bare, "t", pyiceberg_rows(table))
    table.update_schema().delete_column("b").commit()
    table.update_schema().union_by_name(pa.schema([("b", pa.string()), ("a", pa.string())])).commit()
    append(id=4, a="again", b="again")
    accept(bare, "t", 'the name "b" to another column')
    accept(bare, "t", 'the name "a" to another column')
    copies(bare, "t", pyiceberg_rows(table))
