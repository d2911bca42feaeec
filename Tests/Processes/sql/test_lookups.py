"""A join by append time gives each event the row that its table had then, live and in each replay."""

import random
import time

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import Bare, seeds

TABLES = """
    CREATE TABLE prices (item int PRIMARY KEY, price int) WITH (partitions = 3);
    CREATE TABLE sales (id int, item int, at timestamp) WITH (event_time = 'at', lateness = '1 hour', partitions = 2)"""
PRICED = "SELECT s.id, s.at, p.price FROM sales s {} JOIN prices FOR SYSTEM_TIME AS OF s._append_time p ON p.item = s.item"


@pytest.mark.parametrize("seed", seeds(1))
def test_events_keep_the_price_of_their_arrival(bare: Bare, seed: int) -> None:
    dice, prices, wanted = random.Random(seed), {}, []
    with connect(bare.start()) as own:
        own.execute(f"{TABLES}; CREATE MATERIALIZED VIEW live AS {PRICED.format('LEFT')}")
        for step in range(60):
            # Enough for a replay to take several steps.
            changes = [{"item": dice.randrange(9), "price": dice.randrange(100)} for _ in range(dice.choice([1, 1, 900]))]
            changes.append({"item": dice.randrange(9), "_deleted": True})
            bare.append("prices", changes)
            prices |= {change["item"]: change.get("price") for change in changes}
            sales = [{"id": len(wanted) + n, "item": dice.randrange(10), "at": "2026-01-01"} for n in range(dice.choice([1, 300]))]
            token = bare.append("sales", sales)["token"]
            wanted += [(sale["id"], prices.get(sale["item"])) for sale in sales]
            if step == 30:
                own.execute("CHECKPOINT")
        bare.sql("SELECT 1 FROM live LIMIT 1", after=token)
        own.execute(f"CREATE MATERIALIZED VIEW later AS {PRICED.format('')}")
        assert own.execute("SELECT id, price FROM live ORDER BY 1").fetchall() == wanted
        assert own.execute("SELECT id, price FROM later ORDER BY 1").fetchall() == [row for row in wanted if row[1] is not None]
    bare.kill()
    with connect(bare.start()) as own:
        assert own.execute("SELECT id, price FROM live ORDER BY 1").fetchall() == wanted


def test_the_usual_chain_closes_its_windows(bare: Bare) -> None:
    query = f"""WITH once AS (SELECT DISTINCT ON (id, at) * FROM ({PRICED.format('')}) s)
        SELECT window_start, sum(price) FROM tumble(once, at, INTERVAL '1 hour') GROUP BY window_start EMIT ON WINDOW CLOSE"""
    with connect(bare.start()) as own:
        own.execute(TABLES.replace("partitions = 2", "partitions = 1"))
        assert "for ever" not in str(own.execute(f"EXPLAIN CREATE MATERIALIZED VIEW v AS {query}").fetchall())
        own.execute(f"CREATE MATERIALIZED VIEW v AS {query}")
        own.execute("BEGIN; INSERT INTO sales VALUES (1, 1, '2026-01-01 10:00'); INSERT INTO prices VALUES (1, 5); COMMIT")
        own.execute("UPDATE prices SET price = 7")
        own.execute("INSERT INTO sales VALUES (1, 1, '2026-01-01 10:00'), (2, 1, '2026-01-01 10:30'), (3, 1, '2026-01-01 13:00')")
        assert own.execute("SELECT sum FROM v").fetchall() == [(12,)]


@pytest.mark.parametrize("moment", ["s.at", "s._append_time + INTERVAL '1 second'"])
def test_no_other_time_is_final(bare: Bare, moment: str) -> None:
    with connect(bare.start()) as own:
        own.execute(TABLES)
        with pytest.raises(psycopg.Error, match="AS OF e._append_time"):
            own.execute(f"CREATE MATERIALIZED VIEW v AS {PRICED.format('').replace('s._append_time', moment)}")


def test_a_log_in_kafka_needs_a_distance(broker: object, bare: Bare) -> None:
    with connect(bare.start()) as own:
        own.execute(TABLES)
        with pytest.raises(psycopg.Error, match="needs a distance"):
            own.execute(f"CREATE MATERIALIZED VIEW v AS {PRICED.format('')}")
        query = PRICED.format("LEFT").replace("s._append_time", "s._append_time - INTERVAL '1 second'")
        own.execute(f"CREATE MATERIALIZED VIEW live AS {query}")
        for price in range(3):
            bare.append("prices", [{"item": 1, "price": price}])
            time.sleep(1.1)
            token = bare.append("sales", [{"id": price, "item": 1, "at": "2026-01-01"}])["token"]
        bare.sql("SELECT 1 FROM live LIMIT 1", after=token)
        own.execute(f"CREATE MATERIALIZED VIEW later AS {query}")
        for view in ("live", "later"):
            assert own.execute(f"SELECT id, price FROM {view} ORDER BY 1").fetchall() == [(0, 0), (1, 1), (2, 2)]


def test_a_conversion_warns_of_old_versions(bare: Bare) -> None:
    with connect(bare.start()) as own:
        own.execute(f"{TABLES}; CREATE MATERIALIZED VIEW v AS {PRICED.format('')}")
        notices = []
        own.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        own.execute("ALTER TABLE prices ALTER price TYPE smallint")
        assert any("old versions" in notice for notice in notices)
