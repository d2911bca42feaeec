"""A new plug-in, and the kit as other packages get it."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import plugins
import pytest

from testbed.node import binary
from testbed.support import Bare, Single, until

pytestmark = pytest.mark.seconds(90)


def test_from_nothing_to_a_running_processor(node: Single, folder: Path) -> None:
    url, package = plugins.repository(folder), folder / "my-alarms"
    assert "swift test" in plugins.call(binary(), "new", "plugin", package.name, "--kit", url, cwd=folder)
    for name in [package.name, "2fast", "a b"]:
        assert subprocess.run([binary(), "new", "plugin", name, "--kit", url], cwd=folder, capture_output=True, check=False).returncode == 78
    assert re.search(r"2 tests.* passed", plugins.swift("test", cwd=package))
    plugins.swift("build", "-c", "release", cwd=package)
    # Nothing but the kit was fetched or built, and the library needs no Swift.
    assert [pin["identity"] for pin in json.loads((package / "Package.resolved").read_text())["pins"]] == ["dataprism"]
    assert {module.stem for module in (package / ".build/release/Modules").glob("*.swiftmodule")} == {"DataprismKit", "MyAlarmsLogic"}
    assert "swift" not in plugins.call("ldd", ".build/release/libMyAlarmsLogic.so", cwd=package).lower()

    node.environment["DATAPRISM_PLUGINS"] = str(package / ".build/release")
    node.deploy((package / "pipeline.sql").read_text()).sql(
        "INSERT INTO readings VALUES ('a', now() - INTERVAL '5 minutes', 0.5), ('a', now() - INTERVAL '270 seconds', 0.7), ('b', now(), 0.1)")
    assert until("the row", lambda: node.sql("SELECT sensor, readings, last_level FROM silent")) == [{"sensor": "a", "readings": 2, "last_level": "70.0 %"}]
    shutil.rmtree(package / ".build")


def test_a_plugin_for_the_first_kit_still_builds_and_runs(bare: Bare, folder: Path) -> None:
    bare.environment["DATAPRISM_PLUGINS"] = plugins.folder_with(folder, "Frozen")
    bare.start().sql("""
        CREATE SOURCE numbers (n bigint, ts timestamptz) WITH (connector = 'frozen', last = 4, event_time = 'ts', lateness = '0 seconds');
        CREATE MATERIALIZED VIEW sums AS SELECT total FROM running(numbers, ts, n);
        CREATE SINK out FROM sums WITH (connector = 'frozen', last = 0)""")
    until("the sums", lambda: {1, 3, 6} <= {row["total"] for row in bare.sql("TABLE sums")})
    assert bare.sql("SELECT twice(4) AS a, halves(3) AS b, (SELECT sum(place) FROM letters('abc')) AS c, widest(n) AS d, squares(n) AS e FROM numbers") == [
        {"a": 8, "b": 1.5, "c": 3, "d": 3, "e": 30}]
    until("the sink's batch", lambda: "frozen sink: " in Path(bare.log_path).read_text())
