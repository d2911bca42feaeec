"""Libraries that their makers ship in Python packages."""

import hashlib
import platform
import subprocess
import sys
import tempfile
from pathlib import Path


def is_right(package: Path, checksum: str) -> bool:
    return package.exists() and hashlib.sha256(package.read_bytes()).hexdigest() == checksum


def fetch(name: str, version: str, checksums: dict[str, str], cache: Path, megabytes: int, otherwise: str) -> Path:
    """The package for this machine, which pip fetches once. `checksums` has its SHA-256 by machine."""
    machine = platform.machine()
    if machine not in checksums:
        sys.exit(f"{name}: its makers ship none for {machine}. {otherwise}")
    package = cache / f"{version}-{machine}.whl"
    if is_right(package, checksums[machine]):
        return package
    print(f"setup: fetching {name} {version} with pip into {cache} (about {megabytes} MB)", file=sys.stderr)
    with tempfile.TemporaryDirectory(dir=cache) as folder:
        # The library is the same for every Python, so one package does for all.
        done = subprocess.run([sys.executable, "-m", "pip", "download", "--quiet", "--disable-pip-version-check", "--no-deps",
                               "--only-binary", ":all:", "--implementation", "cp", "--python-version", "3.11",
                               "--platform", f"manylinux_2_28_{machine}", "--dest", folder, f"{name}=={version}"], check=False)
        if done.returncode:
            sys.exit(f"pip cannot fetch {name} {version}. {otherwise}")
        found = next(Path(folder).iterdir())
        if not is_right(found, checksums[machine]):
            sys.exit(f"{found.name} does not have the SHA-256 {checksums[machine]}, so it is not used")
        return found.replace(package)
