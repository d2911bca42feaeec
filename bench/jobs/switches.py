"""How long the switch and the rollback of a release take under 1,000 reads a second, with a sink that follows."""

import copy
import http.client
import statistics
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from .common import Goal, Session, table
from .server import Server

RUNS, KEYS, READERS, READS_PER_SECOND = 5, 100_000, 4, 1000


def pipeline(factor: int, folder: str) -> str:
    return f"""CREATE TABLE sales (item bigint, amount bigint);
CREATE MATERIALIZED VIEW totals AS SELECT item, sum(amount) * CASE WHEN item % 100 = 0 THEN {factor} ELSE 1 END AS total FROM sales GROUP BY item;
CREATE SINK files FROM totals WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds');
"""


def read(server: Server, ending: threading.Event) -> float:
    """Returns the reads a second. A read that fails ends the benchmark."""
    server = copy.copy(server)
    server.connection = http.client.HTTPConnection("127.0.0.1", server.port)
    began, count = time.monotonic(), 0
    while not ending.wait(max(0, began + count * READERS / READS_PER_SECOND - time.monotonic())):
        server.sql("SELECT total FROM totals WHERE item = 0")
        count += 1
    return count / (time.monotonic() - began)


def seconds(server: Server, statement: str) -> float:
    server.pause(0.5)
    began = time.monotonic()
    server.sql(statement)
    return time.monotonic() - began


def bench(session: Session) -> None:
    ending, rounds = threading.Event(), []
    with tempfile.TemporaryDirectory() as folder, Server(session.program, pipeline(1, folder)) as server, ThreadPoolExecutor(READERS) as pool:
        token = server.push("sales", "".join(f'{{"item":{item},"amount":1}}\n' for item in range(session.scaled(KEYS))))
        server.sql("SELECT count(*) FROM totals", after=token)
        readers = [pool.submit(read, server, ending) for _ in range(READERS)]
        try:
            for _ in range(session.runs or RUNS):
                server.sql(f"STAGE RELEASE $text${pipeline(2, folder)}$text$")
                rounds.append([seconds(server, "SWITCH RELEASE"), seconds(server, "ROLLBACK RELEASE")])
        finally:
            ending.set()
        rate = sum(reader.result() for reader in readers)
    session.results.append({"suite": "switches", "program": session.program, "seconds": rounds, "reads": rate})
    table(f"seconds under {rate:,.0f} reads a second", ["switch", "rollback"], [[f"{figure:.3f}" for figure in found] for found in rounds])
    session.judge("Switches", [Goal(f"seconds of a {name}", statistics.median(found[place] for found in rounds), 1, 0.1, is_cost=True)
                               for place, name in enumerate(("switch", "rollback"))])
