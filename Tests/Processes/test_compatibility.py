"""What earlier releases have stored and promised still works. See Tests/Compatibility/README.md."""

from pathlib import Path

import pytest

from testbed.support import succeed

FOLDER = Path(__file__).resolve().parents[1] / "Compatibility"
ARCHIVES = ["early/" * (path.parent == FOLDER) + str(path.relative_to(FOLDER)).removesuffix(".tar.xz") for path in sorted(FOLDER.rglob("*.tar.xz"))]
RELEASES = [path.name.removesuffix("-interface.json") for path in sorted(FOLDER.glob("*-interface.json"))]


@pytest.mark.seconds(15)
@pytest.mark.parametrize("archive", ARCHIVES)
def test_archive(archive):
    succeed(FOLDER / "run", f"{archive}.tar.xz")


@pytest.mark.seconds(30)
@pytest.mark.parametrize("release", RELEASES)
def test_interface(release):
    succeed(FOLDER / "interface", release)


@pytest.mark.seconds(600)
def test_upgrade():
    """It first builds the last release, unless `Tests/Compatibility/upgrade --build` has done that."""
    succeed(FOLDER / "upgrade")
