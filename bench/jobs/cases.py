"""How long `dataprism test` takes for 100 cases."""

import re
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from .common import Goal, Session

RUNS, CASES = 3, 100
EXAMPLES = Path(__file__).resolve().parents[2] / "examples"


def bench(session: Session) -> None:
    head, *cases = re.split(r"(?m)^case ", (EXAMPLES / "shop.test").read_text())
    count, times = session.scaled(CASES), []
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "many.test")
        file.write_text(f"pipeline {EXAMPLES / 'shop.sql'}\n{head}" + "".join(f"case {n} {cases[n % len(cases)]}" for n in range(count)))
        for _ in range(session.runs or RUNS):
            began = time.monotonic()
            subprocess.run([session.program, "test", file], check=True, stdout=subprocess.DEVNULL)
            times.append(time.monotonic() - began)
    session.results.append({"suite": "cases", "program": session.program, "seconds": times})
    session.judge("Test cases", [Goal(f"seconds for {count} cases", statistics.median(times), 5, 1, is_cost=True)])
