"""Our own dbt adapter. Its tests are in adapters/dbt/tests, and need dbt's environment."""

import json
import subprocess
from pathlib import Path

import pytest
import tools

from testbed.postgres_client import address, connect
from testbed.support import ROOT, Bare

TESTS = Path(ROOT, "adapters/dbt/tests")


@pytest.mark.seconds(3000)
@pytest.mark.parametrize("file", ["test_release.py", "test_upstream.py"])
def test_the_adapter(bare: Bare, folder: Path, file: str) -> None:
    port = connect(bare.start()).info.port
    print(tools.output(tools.python("dbt"), "-m", "pytest", "-q", "-rfEs", "-p", "no:cacheprovider", "--disable-warnings", "--rootdir", folder, "--basetemp", folder / "projects",
                       TESTS / file, home=folder, DBT_TEST_PORT=str(port)))


@pytest.mark.seconds(200)
def test_a_hundred_models_run_ten_times_under_readers(bare: Bare, folder: Path) -> None:
    printed = tools.output(tools.python("dbt"), TESTS / "many_runs.py", address(bare.start()), bare.url, bare.data, "1000000", "10", home=folder / "project")
    print(printed)
    found = json.loads(printed.splitlines()[-1])
    assert found["reads"] > 0 and found["failed reads"] == []
    # Former versions leave the disk with the next whole snapshot, which is one of the next 64. A node with input makes those by itself.
    sizes = []
    for _ in range(70):
        bare.command("snapshot", "create")
        sizes.append(int(subprocess.run(["du", "-sB1", bare.data], capture_output=True).stdout.split()[0]))
    print(f"bytes around a whole snapshot: {max(sizes)}, after it: {min(sizes)}")
    assert min(sizes) <= found["bytes at first"] * 1.05
