#!/usr/bin/env python3
"""A log in Kafka beside librdkafka alone, on the same broker in the same run.

  bench/kafka.py BINARY [EVENTS]

From topic to view: a node starts with EVENTS records in a table's topic (default 4 million, 2 partitions), and is done when a view has all
of them. librdkafka alone reads the same records and drops them. Both count from the start of the process, and take turns three times.
LogStress, which lies beside the binary, appends as many records in transactions, with 256 appends of 1 000 under way.
All records have 100 bytes. Then the time from a push to an answer
that covers it, at 5 000 events a second.

The broker runs with chaos/calm_broker.c, unless PLAIN_BROKER is set.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, "chaos"))
import kafka

PIPELINE = """
CREATE TABLE events (id bigint, k integer, name text, price double precision) WITH (connector = 'http', partitions = 2);
CREATE MATERIALIZED VIEW totals AS SELECT k, count(*) AS events, sum(price) AS price FROM events GROUP BY k;
"""
ROUNDS = 3


def timed(command):
    started = time.monotonic()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=300)
    return time.monotonic() - started


def main():
    os.environ["DATAPRISM"] = sys.argv[1]
    events = int(sys.argv[2]) if len(sys.argv) > 2 else 4_000_000
    os.environ["LD_LIBRARY_PATH"] = kafka.install()
    from node import Node
    with tempfile.TemporaryDirectory(prefix="dataprism-kafka-bench-") as folder:
        alone = os.path.join(folder, "alone")
        subprocess.run(["cc", "-O2", "-o", alone, os.path.join(ROOT, "bench", "peers", "kafka.c"), "-lrdkafka"], check=True)
        pipeline = os.path.join(folder, "pipeline.sql")
        with open(pipeline, "w", encoding="utf-8") as handle:
            handle.write(PIPELINE)
        os.environ["NO_AUTOSAVE"] = "1"
        broker = kafka.Broker(os.path.join(folder, "broker")).start()
        try:
            # This broker answers a fetch with all that it has.
            os.environ["DATAPRISM_LOG"] = f"kafka://{broker.address}/bench?receive.message.max.bytes=1000000000"
            Node(os.path.join(folder, "data"), pipeline).start().stop()
            arguments = [broker.address, "bench.events", "2", str(events)]
            ratios = []
            for number in range(ROUNDS):
                # The first round fills the table.
                topic = f"other-{number}" if number else "bench.events"
                written = events / timed([alone, "produce", broker.address, topic, "1" if number else "2", str(events)])
                words = subprocess.run(
                    [os.path.join(os.path.dirname(sys.argv[1]), "LogStress"), "bench", "append", f"kafka://{broker.address}/append{number}",
                     "--records", str(events), "--in-flight", "256"], check=True, capture_output=True, text=True).stdout.split()
                ratios.append(int(words[words.index("records_per_second") + 1]) / written)
                print(f"librdkafka alone wrote {written:,.0f} records/s, Dataprism appended {ratios[-1] * written:,.0f}: {ratios[-1]:.2f}", flush=True)
            rates = {"alone": [], "to a view": []}
            for number in range(ROUNDS):
                rates["alone"].append(events / timed([alone, "consume", *arguments]))
                started = time.monotonic()
                # A new folder has no snapshot, so the node reads all records.
                node = Node(os.path.join(folder, f"round-{number}"), pipeline).start(wait=300)
                while node.sql("SELECT sum(events) AS n FROM totals")[0]["n"] not in (events, str(events)):
                    time.sleep(0.01)
                rates["to a view"].append(events / (time.monotonic() - started))
                node.stop()
            middle = {name: statistics.median(found) for name, found in rates.items()}
            print(f"librdkafka alone read {middle['alone']:,.0f} records/s, Dataprism made a view of {middle['to a view']:,.0f} records/s: "
                  f"{middle['to a view'] / middle['alone']:.2f}", flush=True)
            print(json.dumps({name: [round(rate) for rate in found] for name, found in rates.items()}))
            subprocess.run([os.path.join(ROOT, "bench", "latency.py"), sys.argv[1]], check=True, env=dict(
                os.environ, DATAPRISM_LOG=f"kafka://{broker.address}/latency", LATENCY_RATE="5000"))
        finally:
            broker.process.kill()
            broker.process.wait()


if __name__ == "__main__":
    main()
