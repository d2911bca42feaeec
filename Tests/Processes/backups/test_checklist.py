"""A node says by itself that it has no backup, or no users."""

import json
from pathlib import Path

import pytest
from users import User

from testbed.support import Bare, until

BACKUP, USERS = "no backup was ever made", "there are no users"


def gauges(node: Bare) -> dict[str, float]:
    lines = node.request("GET", "/metrics")[2].decode().splitlines()
    return {line.split()[0]: float(line.split()[1]) for line in lines if line.startswith(("dataprism_open ", "dataprism_backup_time_seconds "))}


@pytest.mark.seconds(20)
def test_the_output_the_status_and_the_metrics_name_what_is_left(bare: Bare, folder: Path) -> None:
    bare.start().sql("CREATE TABLE t (id int); INSERT INTO t VALUES (1)")
    until("the node's output", lambda: BACKUP in bare.tail() and USERS in bare.tail())
    status = bare.command("status")
    assert BACKUP in status and USERS in status
    assert gauges(bare) == {"dataprism_open": 1, "dataprism_backup_time_seconds": 0}

    bare.command("backup", "create", folder / "backups", "--data", bare.data)
    bare.sql("CREATE USER ada")
    bare.token = User.keeper(bare).authorization.split()[1]
    until("an empty checklist", lambda: json.loads(bare.request("GET", "/status")[2])["checklist"] == [])
    assert gauges(bare)["dataprism_open"] == 0 and gauges(bare)["dataprism_backup_time_seconds"] > 1e9
