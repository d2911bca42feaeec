"""scripts/setup on a make-believe system, whose PATH has no real apt."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from testbed.support import PATIENCE_SECONDS, ROOT, until

# It installs as Debian's packages of servers do.
APT = """
echo "$*" >>asked
case "$*" in
  update* | *--download-only) exit ;;
  *--print-uris) echo 'After this operation, 12 MB of additional disk space will be used.'; exit ;;
esac
for argument; do case $argument in DPkg::Path=*) first=${argument#*=}; PATH=${first%%:*}:$PATH ;; esac; done
ln -s /lib/new.service etc/systemd/new.service
while [ -e held ]; do sleep 0.1; done
ln -s ../init.d/new etc/rc2.d/S01new
pg_createcluster 17 main; invoke-rc.d new start; deb-systemd-invoke restart old.service
[ ! -e full ] || { echo 'No space left on device'; exit 100; }
"""
STAND_INS = {
    "apt-get": APT, "swift": "", "sudo": 'exec "$@"',
    "dpkg-query": "printf '%s\\n' 'installed python3-venv' 'installed postgresql-17' 'config-files mosquitto'",
    "update-rc.d": '[ "$2" = disable ] && mv "etc/rc2.d/S01$1" "etc/rc2.d/K01$1"',
    **dict.fromkeys(["invoke-rc.d", "deb-systemd-invoke", "pg_createcluster"], ": >started"),
}
REAL = ["bash", "comm", "dirname", "find", "grep", "id", "ln", "mktemp", "mv", "rm", "sed", "setsid", "sleep", "sort", "tail"]


@pytest.fixture
def system(folder: Path) -> Path:
    for name in ("bin", "etc/systemd", "etc/rc2.d"):
        (folder / name).mkdir(parents=True)
    for name in ("etc/systemd/old.service", "etc/rc2.d/S01old"):
        (folder / name).symlink_to("old")
    for name in REAL:
        (folder / "bin" / name).symlink_to(shutil.which(name))
    for name, text in STAND_INS.items():
        (folder / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / "bin" / name).chmod(0o755)
    return folder


def start(system: Path, purpose: str, **variables: str) -> subprocess.Popen[str]:
    return subprocess.Popen(["/usr/bin/env", "--default-signal", f"{ROOT}/scripts/setup", purpose], cwd=system, start_new_session=True,
                            env={"PATH": f"{system}/bin", "DPKG_ROOT": str(system), **variables},
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def finish(setup: subprocess.Popen[str]) -> tuple[int, str]:
    text = setup.communicate(timeout=PATIENCE_SECONDS)[0]
    return setup.returncode, text


@pytest.mark.parametrize(("trouble", "status"), [("none", 0), ("full", 1), ("held", 130)])
def test_it_says_what_it_installs_and_leaves_no_service(system: Path, trouble: str, status: int) -> None:
    (system / trouble).touch()
    setup = start(system, "servers")
    if trouble == "held":
        until("half an installation", (system / "etc/systemd/new.service").is_symlink)
        os.killpg(setup.pid, signal.SIGINT)
        (system / trouble).unlink()
    code, text = finish(setup)
    assert code == status, text
    assert ": mosquitto rabbitmq-server redis-server\n" in text and "12 MB" in text
    assert ("No space left" in text) == (trouble == "full")
    assert sorted(path.name for path in system.glob("etc/*/*")) == ["K01new", "S01old", "old.service"]
    assert not (system / "started").exists()


def test_apt_is_needed_only_for_what_is_missing(system: Path) -> None:
    assert finish(start(system, "demo")) == (0, "")
    assert not (system / "asked").exists()
    for name in ("apt-get", "dpkg-query"):
        (system / "bin" / name).unlink()
    code, text = finish(start(system, "demo"))
    assert code == 1 and "no apt" in text and "PACKAGES=installed: python3-venv" in text
    assert finish(start(system, "demo", PACKAGES="installed")) == (0, "")
