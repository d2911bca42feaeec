#!/usr/bin/env python3
"""Times the way from a changed function body to a passed process test, and names the modules that were compiled.

  bench/edits.py [MODULE ...]                      the working build; by default Dataflow and Coordination
  DATAPRISM_BUILD=.build bench/edits.py            the optimised build

It changes a source file, and then takes the change back. Both steps are timed.
"""

import os
import re
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BUILD = ROOT / os.environ.get("DATAPRISM_BUILD", ".build-working") / "release"
FUNCTION = re.compile(r"\n    private func \w+\([^\n{]*\)( async)? \{\n")


def build_and_test() -> str:
    began = time.time()
    done = subprocess.run([ROOT / "scripts/test", "test_subqueries.py"], capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(done.stderr + done.stdout)
    modules = sorted({path.parent.stem for path in BUILD.glob("*.build/*.o") if path.stat().st_mtime > began})
    return f"{time.time() - began:4.0f} s, compiled {', '.join(modules) or 'nothing'}"


def measure(module: str) -> None:
    files = [path for path in (ROOT / "Sources" / module).rglob("*.swift") if FUNCTION.search(path.read_text())]
    if not files:
        sys.exit(f"Sources/{module} has no function to change.\n\n{__doc__}")
    largest = max(files, key=lambda path: path.stat().st_size)
    text = largest.read_text()
    try:
        largest.write_text(FUNCTION.sub(r"\g<0>        precondition(CommandLine.argc > 0)\n", text, count=1))
        print(f"{module + ', changed':28}{build_and_test()}", flush=True)
    finally:
        largest.write_text(text)
    print(f"{module + ', changed back':28}{build_and_test()}", flush=True)


if __name__ == "__main__":
    print(f"{'before any change':28}{build_and_test()}", flush=True)
    for name in sys.argv[1:] or ["Dataflow", "Coordination"]:
        measure(name)
