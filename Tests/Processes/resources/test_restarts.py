"""The first snapshot after a start writes only what has changed, and the next start still has all rows."""

import random

import pytest

from testbed import admin
from testbed.support import Bare

VIEWS = {
    "totals": "SELECT shop, count(*) AS n, max(note) AS last, count(DISTINCT id % 9) AS kinds FROM accounts GROUP BY 1",
    "joined": "SELECT a.id, v.id AS visit FROM accounts a JOIN visits v ON v.account = a.id",
    "unvisited": "SELECT id, shop FROM accounts a WHERE NOT EXISTS (SELECT FROM visits v WHERE v.account = a.id)",
    "best": "SELECT * FROM (SELECT id, shop, row_number() OVER (PARTITION BY shop ORDER BY note, id) AS place FROM accounts) ranked WHERE place <= 2",
}


@pytest.mark.seconds(12)
def test_the_first_snapshot_after_a_start_adds_to_the_restored_one(bare: Bare) -> None:
    dice = random.Random(7)

    def change(count: int) -> int:
        """Returns the epoch of a snapshot after it."""
        ids = dice.sample(range(20_000), count)
        bare.append("visits", [{"id": dice.getrandbits(30), "account": dice.randrange(20_000)} for _ in ids])
        bare.sql("TABLE totals", after=bare.append("accounts", [{"id": n, "shop": dice.randrange(50), "note": dice.randbytes(40).hex()} for n in ids])["token"])
        bare.sql(f"DELETE FROM accounts WHERE id = {ids[0]}; SELECT count(*) FROM totals")
        return admin.order(bare, "snapshots/create")["epoch"]

    bare.start().sql("CREATE TABLE accounts (id int PRIMARY KEY, shop int, note text); CREATE TABLE visits (id int, account int);"
                     + ";".join(f"CREATE MATERIALIZED VIEW {name} AS {query}" for name, query in VIEWS.items()))
    last = change(20_000)
    written = []
    for _ in range(4):
        bare.kill()
        bare.start()
        for name, query in VIEWS.items():
            assert sorted(map(repr, bare.sql(f"TABLE {name}"))) == sorted(map(repr, bare.sql(query)))
        restored, last = last, change(20)
        written.append(sum(snapshot["bytes"] for snapshot in admin.snapshots(bare) if snapshot["epoch"] > restored))
    # The notes alone have 800,000 random bytes. One snapshot may be whole, because the files have grown enough for that.
    assert sorted(written)[-2] < 200_000, written
