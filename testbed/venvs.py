#!/usr/bin/env python3
"""Python environments for the tools that tests need. Several processes may ask for the same one at once.

  testbed/venvs.py FOLDER PACKAGE...
"""

import fcntl
import subprocess
import sys
from pathlib import Path

# scripts/setup installs Debian's, so every machine tests with the same one.
PYTHON: str = "/usr/bin/python3" if Path("/etc/debian_version").exists() else sys.executable
# pip cannot tell sizes beforehand. These were measured, for the environments of the demos and of `make test`.
MEGABYTES: dict[str, int] = {
    ".build-pytest": 950, ".build-lint": 110, "kafka-venv": 40, "demo-connectors-venv": 40, "transport-venv": 15, ".build-chdb": 850, ".build-dbt": 130,
    ".build-sail": 550, ".build-superset": 670, ".build-tickets": 5700, ".build-tools": 720, "bucket-venv": 100, "venv-openapi": 60,
}


def install(folder: str | Path, *packages: str) -> Path:
    """Makes the environment, unless it has just these packages. Returns its Python."""
    folder = Path(folder).absolute()
    python, done = folder / "bin" / "python", folder / "packages"
    folder.mkdir(parents=True, exist_ok=True)
    with open(folder / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (python.exists() and done.exists() and done.read_text().split() == list(packages)):
            size = f" (about {MEGABYTES[folder.name]} MB)" if folder.name in MEGABYTES else ""
            print(f"setup: installing with pip into {folder}{size}: {' '.join(packages)}", file=sys.stderr)
            subprocess.run([PYTHON, "-m", "venv", folder], check=True)
            subprocess.run([python, "-m", "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check",
                            *packages], check=True)
            done.write_text("\n".join(packages))
    return python


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    install(*sys.argv[1:])
