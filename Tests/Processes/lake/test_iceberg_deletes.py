"""A source follows every kind of deletes that other engines write."""

import random
from pathlib import Path

import pytest
from lake_writer import LakeWriter
from lakes import bag, opened, sail
from test_iceberg import copies, error, options

from testbed.support import SEED, Bare, until

pytestmark = pytest.mark.seconds(20)


def follow(node: Bare, name: str, lake: Path, more: str = "") -> None:
    node.sql(f"CREATE SOURCE {name} (id bigint PRIMARY KEY, shop bigint, name text) WITH ({options(lake)}{more})")


@pytest.mark.parametrize("seed", [SEED, SEED + 1])
def test_equality_deletes_take_older_rows_of_their_partition(bare: Bare, folder: Path, seed: int) -> None:
    dice, lake, rows, earlier = random.Random(seed), LakeWriter(folder / "lake"), [], []

    def some(count: int, shop: int) -> list[dict]:
        return [{"id": number, "shop": shop, "name": dice.choice([None, "", "null", "a", "b"])} for number in dice.sample(range(60), count)]

    def delete(given: list[dict], shop: int | None, by: tuple[str, ...]) -> list[dict]:
        lake.add(dice.choice([given, [{name: row[name] for name in by} for row in given]]), shop, by)
        return [row for row in rows if shop not in (None, row["shop"]) or not any(all(row[name] == each[name] for name in by) for each in given)]

    lake.commit()
    follow(bare.start(), "copy", lake.folder)
    for step in range(24):
        shop = dice.randrange(3)
        if step % 2 == 0:
            new = some(20, shop)
            rows = delete(new, None, ("id",)) + new
            lake.add(new, shop)
        elif step == 15:
            # As in a rollback, deletes go and their rows come back.
            rows, lake.manifests = earlier[8]
        else:
            by = [("id",), ("name",), ("name", "shop")][step % 3]
            rows = delete(some(20 if by == ("id",) else 1, shop), shop if step % 4 == 1 else None, by)
        lake.commit()
        earlier.append((rows, [*lake.manifests]))
        copies(bare, "copy", rows)
    follow(bare, "late", lake.folder)
    copies(bare, "late", rows)
    follow(bare, "small", lake.folder, ", deletes_max = 10")
    until("the refusal", lambda: "deletes_max is 10" in error(bare, "small"))


def test_deletion_vectors_with_all_kinds_of_containers(bare: Bare, folder: Path) -> None:
    def has_rows_of_pyiceberg(name: str) -> None:
        ids = opened(lake.folder).scan().to_arrow()["id"].to_pylist()
        expected = [{"count": len(ids), "sum": sum(number * number for number in ids)}]
        until(f"the rows of {name}", lambda: bare.sql(f"SELECT count(*), sum(id * id) FROM {name}") == expected)

    lake, gone = LakeWriter(folder / "lake"), set()
    large, small = (lake.add([{"id": number} for number in ids]) for ids in (range(200_000), range(-9, 0)))
    lake.set_vectors({large: [7], small: [0, 8]})
    lake.commit()
    follow(bare.start(), "copy", lake.folder)
    for more in (range(7, 30_000, 3), range(70_000, 80_000), [140_000, 199_999]):
        gone.update(more)
        path = lake.set_vectors({large: gone})
        lake.commit()
        has_rows_of_pyiceberg("copy")
    assert bare.sql("SELECT count(*) FROM copy") == [{"count": 200_007 - len(gone)}]
    follow(bare, "late", lake.folder)
    has_rows_of_pyiceberg("late")
    path.write_bytes(path.read_bytes().replace(b"\x49\x92", b"\x92\x49", 1))
    follow(bare, "damaged", lake.folder)
    until("the refusal", lambda: path.name in error(bare, "damaged"))


def test_what_sail_deletes_and_merges_comes_back_through_a_sink(bare: Bare, folder: Path) -> None:
    lake = folder / "lake"
    with sail() as sql:
        sql(f"""CREATE TABLE t (id bigint, shop bigint, name string) USING iceberg LOCATION 'file://{lake}'
                TBLPROPERTIES ('format-version' = '2', 'write.delete.mode' = 'merge-on-read', 'write.merge.mode' = 'merge-on-read')""")
        sql("INSERT INTO t SELECT id, id % 3, nullif(concat('n', id % 5), 'n0') FROM range(100)")
        follow(bare.start(), "copy", lake)
        bare.sql(f"CREATE SINK back FROM copy WITH ({options(folder / 'back')})")
        for statement in ("DELETE FROM t WHERE id % 7 = 0", """MERGE INTO t USING (SELECT id, 9 AS shop, 'new' AS name FROM range(90, 110)) s ON t.id = s.id
                                                               WHEN MATCHED THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *"""):
            sql(statement)
            copies(bare, "copy", rows := sql("SELECT * FROM t"))
        table = opened(lake)
        assert {entry.data_file.content for each in table.current_snapshot().manifests(table.io) for entry in each.fetch_manifest_entry(table.io)} == {0, 1, 2}
        follow(bare, "late", lake)
        copies(bare, "late", rows)
        until("the sink's rows", lambda: bag(sql(f"SELECT * FROM iceberg.`file://{folder}/back`")) == bag(rows))
