"""Nexmark on Dataprism and on Flink, in turn. Both generate the same events in their own process.

Flink generates only the tables that a query reads, and its sink drops the rows. A shorter run before that warms it up, and
must give Dataprism's checksum. Flink's event times have milliseconds, so there are 1,000 events in a second of event time.
"""

import json
import re
import shutil
import statistics
import subprocess
import tempfile
from pathlib import Path

from .common import BENCH, PEERS, TOOLS, WORKERS, Session, measured, spread, table
from .flink import Flink, jars
from .shop import FLINK_SETTINGS

# Millions of events, so that Flink works for some seconds. It cannot run q6, whose window is over rows that change.
EVENTS = {"q0": 10, "q1": 10, "q2": 10, "q3": 24, "q4": 2, "q5": 4, "q7": 2, "q8": 16, "q9": 1, "q10": 4, "q11": 4, "q12": 6, "q13": 8,
          "q14": 6, "q15": 3, "q16": 1, "q17": 4, "q18": 2, "q19": 2, "q20": 2, "q21": 4, "q22": 6}
CHECKED_EVENTS, WARMING_EVENTS = 300_000, 10_000_000
# These are slower with mini-batches.
UNBATCHED = {"q15", "q16"}

TABLES = {
    "person": "id BIGINT, name STRING, email_address STRING, credit_card STRING, city STRING, state STRING, date_time TIMESTAMP(3), "
              "extra STRING {watermark}",
    "auction": "id BIGINT, item_name STRING, description STRING, initial_bid BIGINT, reserve BIGINT, date_time TIMESTAMP(3), "
               "expires TIMESTAMP(6), seller BIGINT, category BIGINT, extra STRING {watermark}",
    "bid": "auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING, date_time TIMESTAMP(3), extra STRING {watermark}",
    "side": "key BIGINT, `value` STRING",
}
# Patterns in the queries of bench/nexmark, and how Flink says that.
DIALECT = {
    # The generator's append times are its event times.
    r"(tumble|hop|session)\((.*?), (?:date_time|_append_time), (.*?)\)": r"TABLE(\1(TABLE \2, DESCRIPTOR(date_time), \3))",
    r" seconds'": "' SECOND",
    r"to_char": "DATE_FORMAT", r"YYYY-MM-DD": "yyyy-MM-dd", r"HH24:MI": "HH:mm",
    r"\b(day|minute|final|value)\b": r"`\1`",
    r"\blength": "CHAR_LENGTH",
    r"substring\(url FROM ('.*?')\)": r"REGEXP_EXTRACT(url, \1, 1)",
    r"split_part\((.*?)\)": r"SPLIT_INDEX(\1 - 1)",
    # Dataprism breaks ties by the order of arrival.
    r"price DESC\)": "price DESC, date_time)",
    # With both ends of the window, Flink joins windows, and drops their state.
    r" window_start(, max|\n)": r" window_start, window_end\1",
    r"ON b.window_start": "ON b.window_end = highest.window_end AND b.window_start",
    # A look-up keeps no bids.
    r"bid AS b JOIN side": "(SELECT *, PROCTIME() AS seen FROM bid) AS b JOIN side FOR SYSTEM_TIME AS OF b.seen",
}


def text(name: str) -> str:
    return (BENCH / "nexmark" / f"{name}.sql").read_text(encoding="utf-8")


def connector() -> Path:
    """Compiles bench/peers/nexmark, and returns the folder of its classes."""
    source, folder = PEERS / "nexmark", TOOLS / "nexmark"
    services = folder / "META-INF" / "services"
    services.mkdir(parents=True, exist_ok=True)
    (services / "org.apache.flink.table.factories.Factory").write_text("Nexmark\n", encoding="utf-8")
    subprocess.run(["javac", "-proc:none", "-cp", ":".join(jars()), "-d", folder, *source.glob("*.java")], check=True)
    headers = Path(str(shutil.which("javac"))).resolve().parent.parent / "include"
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", f"-I{headers}", f"-I{headers}/linux", "-o", folder / "libhash.so", source / "hash.c",
                    "-lxxhash"], check=True)
    return folder


def statements(query: str, events: int) -> list[str]:
    [sql] = re.findall(rf"CREATE VIEW {query} AS(.*?);", text(query), re.DOTALL)
    for pattern, replacement in DIALECT.items():
        sql = re.sub(pattern, replacement, sql)
    # Windows need event time. With it, Flink also has a quicker operator for the last row of a key.
    is_timed = "DESCRIPTOR" in sql or "date_time DESC" in sql
    watermark = ", WATERMARK FOR date_time AS date_time" if is_timed else ""
    return [*([] if query in UNBATCHED else FLINK_SETTINGS),
            *(f"CREATE TABLE {name} ({columns.format(watermark=watermark)}) WITH ('connector' = 'nexmark', 'events' = '{events}')"
              for name, columns in TABLES.items()), sql]


def flink_sink(flink: Flink, query: str, events: int) -> tuple[int, int]:
    """The number of rows, and their checksum."""
    with tempfile.TemporaryDirectory(prefix="flink-") as folder:
        flink.execute(statements(query, events), f"nexmark:{folder}")
        rows, sums = zip(*(map(int, path.read_bytes().split()) for path in Path(folder).iterdir()))
    return sum(rows), sum(sums) % 2**64


def dataprism(session: Session, query: str, events: int) -> tuple[float, float, tuple[int, int]]:
    """The CPU seconds and the peak MB of the whole process, and its sink."""
    sources = text("sources").replace("'{events}'", f"'{events}', events_per_second = '1000'")
    with tempfile.TemporaryDirectory(prefix="dataprism-bench-") as folder:
        # Flink's averages and sums of whole numbers are whole numbers.
        Path(folder, "job.sql").write_text(sources + re.sub(r"(avg|sum)\(\w+\)", r"trunc(\g<0>)::bigint", text(query)), encoding="utf-8")
        out, _, cpu, peak = measured([session.program, "run", f"{folder}/job.sql", "--data", f"{folder}/data", "--workers", str(WORKERS), "--json"])
    [sink] = json.loads(out.splitlines()[-1])["sinks"]
    return cpu, peak, (sink["rows"], int(sink["checksum"], 16))


def bench(session: Session, queries: list[str]) -> None:
    lines = []
    with Flink(connector(), touches_heap=True) as flink:
        for _ in range(session.warm_ups):
            flink.execute(statements("q0", session.scaled(WARMING_EVENTS)))
        for query in queries or EVENTS:
            if query not in EVENTS:
                print(f"{query} does not run on Flink")
                continue
            events, checked = session.scaled(EVENTS[query] * 1_000_000), session.scaled(CHECKED_EVENTS)
            ours, theirs = dataprism(session, query, checked)[2], flink_sink(flink, query, checked)
            if ours != theirs:
                session.differ(f"{query}: Flink's rows and checksum are {theirs}, and Dataprism's {ours}")
            _, start = flink.execute(statements(query, 100))
            rounds = [(flink.execute(statements(query, events))[1] - start, *dataprism(session, query, events)[:2])
                      for _ in range(session.runs or 1)]
            peer, cpu, peak = map(statistics.median, zip(*rounds))
            ratios = sorted(peer / cpu for peer, cpu, _ in rounds)
            print(f"{query}: Flink {peer:.2f} CPU s, Dataprism {cpu:.2f}", flush=True)
            lines.append([query, f"{events / 1e6:g}", f"{events / peer / 1000:,.0f}", f"{events / cpu / 1000:,.0f}", spread(ratios),
                          f"{peak:,.0f}", "equal" if ours == theirs else "DIFFERENT"])
            session.results.append({"suite": "nexmark", "query": query, "events": events, "cpu": cpu, "peak_mb": peak, "ratios": ratios})
    table(f"Nexmark, {WORKERS} workers, thousands of events per core-second, median of {session.runs or 1}",
          ["query", "M events", "Flink", "Dataprism", "to Flink", "peak MB", "rows"], lines)
    print("Dataprism's whole process counts. Of Flink, only the worker process counts, without the job's start and without Java's compiler.")
    if session.scale < 1:
        print("With so few events, Flink may be cold, and the ratios to it too high.")
