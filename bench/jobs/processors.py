"""What a processor costs: one that counts the rows of each key and hour, beside the GROUP BY that does the same."""

import json
import random
import statistics
import subprocess
import sys
import time
from pathlib import Path

from .common import FILES, ROOT, Goal, Session, dataset
from .server import Server

RECORDS = 4_000_000
HOURS = 4
RUNS = 3
START = 1_704_067_200
TABLE = """CREATE TABLE clicks (visitor bigint, ts timestamp, page text, referrer text, millis int)
WITH (connector = 'file', path = '{}/*.json', partitions = {}, event_time = 'ts', lateness = '5 seconds');"""
VIEWS = {
    "GROUP BY": "SELECT visitor, window_start AS ts, count(*) FROM tumble(clicks, ts, INTERVAL '1 hour') GROUP BY 1, 2",
    "processor": "SELECT * FROM hourly_count(clicks PARTITION BY visitor, ts)",
}
# The processor's last hour is still open.
CHECK = "SELECT count(*), sum(count) AS a, sum(count * visitor) AS b FROM result WHERE ts < timestamp '2024-01-01' + INTERVAL '{} hours'"


def write(folder: Path, records: int, keys: int) -> None:
    chance = random.Random(34)
    for part in range(FILES):
        with open(folder / f"{part}.json", "w", encoding="utf-8") as file:
            for number in range(part, records, FILES):
                second, milli = divmod(number * HOURS * 3_600_000 // records + chance.randrange(2000), 1000)
                stamp = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(START + second))
                file.write(json.dumps({"visitor": chance.randrange(keys), "ts": f"{stamp}.{milli:03}", "page": f"/items/{chance.randrange(5000)}",
                                       "referrer": "https://example.com/search", "millis": chance.randrange(3000)}) + "\n")


def ratio(session: Session, library: Path, records: int, keys: int) -> float:
    """Each view is built from the log. Its CPU time counts."""
    data = dataset(f"clicks-{keys}-{records}", lambda folder: write(folder, records, keys))
    seconds: dict[str, list[float]] = {name: [] for name in VIEWS}
    with Server(session.program, TABLE.format(data, FILES), ["--plugins", str(library), "--snapshots", "none"]) as server:
        server.wait_for(records)
        answers = set()
        for name, query in list(VIEWS.items()) * (session.runs or RUNS):
            before = server.cpu()
            server.sql(f"CREATE MATERIALIZED VIEW result AS {query}")
            server.wait_for(records)
            seconds[name].append(server.cpu() - before)
            answers.add(server.sql(CHECK.format(HOURS - 1))[0])
            server.sql("DROP MATERIALIZED VIEW result")
        if len(answers) != 1:
            session.differ(f"processors: the counts are {answers}")
    session.results.append({"suite": "processors", "program": session.program, "keys": keys, "records": records, "cpu": seconds})
    return statistics.median(seconds["GROUP BY"]) / statistics.median(seconds["processor"])


def bench(session: Session) -> None:
    built = subprocess.run([sys.executable, ROOT / "Tests/Processes/library/plugins.py"], check=True, stdout=subprocess.PIPE, text=True).stdout
    library, records = Path(built.strip()) / "libMachines.so", session.scaled(RECORDS)
    session.judge("Processors", [Goal(f"a counting processor to GROUP BY, {keys:,} keys", ratio(session, library, records, keys), 0.4, 0.7)
                                 for keys in [1000, session.scaled(100_000)]])
