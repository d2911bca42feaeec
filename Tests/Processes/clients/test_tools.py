"""Each script of `programs` is a tool's first quarter of an hour. It must print the same for Dataprism and for PostgreSQL."""

import platform
import re
import subprocess
from importlib import metadata
from pathlib import Path

import psycopg
import pytest
import tools

from testbed.postgres_client import address
from testbed.support import ROOT, Bare

CLIENTS = Path(__file__).with_name("programs")


@pytest.mark.seconds(60)
@pytest.mark.parametrize("script", sorted(path.stem for path in CLIENTS.glob("with_*.py")))
def test_a_tool_prints_the_same(bare: Bare, postgres: str, folder: Path, script: str) -> None:
    python, printed = tools.python("dbt" if script == "with_dbt" else "tools"), []
    for name, url in [("theirs", postgres), ("ours", address(bare.start()))]:
        with psycopg.connect(url) as db:
            db.execute(tools.SHOP)
        printed.append(tools.output(python, CLIENTS / f"{script}.py", url, home=folder / name).splitlines())
    print(*printed[1], sep="\n")
    assert printed[1] == printed[0] and len(printed[0]) > 2


@pytest.mark.skipif(platform.freedesktop_os_release().get("VERSION_CODENAME") != "bookworm", reason="the manual names the versions of Debian 12")
def test_the_manual_names_the_versions_that_are_tested() -> None:
    tested = dict(package.lower().split("==") for packages in tools.PACKAGES.values() for package in packages if "==" in package)
    tested |= {name: metadata.version(name) for name in ("psycopg", "asyncpg", "pandas")}
    for name in ("postgresql-15", "libpostgresql-jdbc-java", "odbc-postgresql"):
        tested[name] = subprocess.check_output(["dpkg-query", "-W", "-f=${source:Upstream-Version}", name], text=True)
    named = re.findall(r"`([\w-]+)` (\d[\d.]*)[\s,]", Path(ROOT, "docs/postgres.md").read_text().split("## ")[1])
    assert len(named) > 20
    assert [(name, version) for name, version in named if not f"{tested[name]}.".startswith(f"{version}.")] == []
