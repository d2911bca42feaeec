"""No name and no accident keeps a node from starting, or makes it acknowledge what it cannot keep."""

import shutil
import subprocess

import pytest

from testbed.node import Refused, binary
from testbed.support import until

pytestmark = pytest.mark.seconds(5)


@pytest.mark.parametrize("name", ["umsätze", "a b/c", "'\t'", "界" * 21])
def test_sink_of_any_name_writes_before_and_after_a_restart(name, node, folder):
    (out := folder / "out").mkdir()
    node.deploy(f"""CREATE TABLE t (a int);
        CREATE SINK "{name}" FROM t WITH (connector = 'file', path = '{out}', interval = '100 milliseconds');""")
    for count in (1, 2):
        node.append("t", [{"a": count}])
        until(f"{count} files", lambda count=count: sum(not file.name.startswith(".") for file in out.iterdir()) == count)
        assert node.stop() == 0
        node.start()


def delete(folder):
    """A node that runs may add a file meanwhile, and the folder then stays."""
    shutil.rmtree(folder, ignore_errors=True)


def test_push_is_refused_once_the_log_is_deleted(node):
    node.deploy("CREATE TABLE t (a int);").append("t", [{"a": 1}])
    delete(f"{node.data}/log")
    with pytest.raises(Refused, match="was deleted or moved"):
        node.append("t", [{"a": 2}])


@pytest.mark.parametrize("accident", [delete, lambda log: log.rename(f"{log}.old")], ids=["deleted", "moved"])
def test_no_node_of_a_cluster_takes_another_push_once_the_log_is_gone(accident, cluster, folder):
    members = cluster.start(2)
    until("a table", lambda: members[0].sql("CREATE TABLE IF NOT EXISTS t (a int)"))
    for member in members:
        until("a push", lambda member=member: member.append("t", [{"a": 1}]))
    accident(folder / "log")
    # Not only after a second: the very next push is refused, with a key and without.
    for member in members:
        for key in (None, "k"):
            with pytest.raises(Refused, match="was deleted or moved"):
                member.append("t", [{"a": 2}], key=key)
        until("a report", lambda member=member: b"storage" in member.request("GET", "/readyz")[2])


def test_output_that_cannot_be_written_ends_nothing_but_fails_the_command(bare):
    bare.start().sql("CREATE TABLE t (a int)")
    command = [binary(), "sql", "--url", f"http://127.0.0.1:{bare.port}", "-c"]
    with open("/dev/full", "wb") as full:
        assert subprocess.run([*command, "SELECT wrong"], stderr=full, check=False).returncode == 1
        assert subprocess.run([*command, "SELECT 1"], stdout=full, check=False).returncode == 1
