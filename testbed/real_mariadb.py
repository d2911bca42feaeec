"""A server of MariaDB on loopback, with a binary log. With TEST_MYSQLD=/path/to/mysqld, it is that server of MySQL."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import pymysql
import pytest

from testbed.node import free_port
from testbed.server_process import ServerProcess
from testbed.support import PATIENCE_SECONDS, until

MYSQLD = os.environ.get("TEST_MYSQLD")


def answers(port: int) -> pymysql.Connection | None:
    try:
        return pymysql.connect(host="127.0.0.1", port=port, user="root", autocommit=True)
    except pymysql.OperationalError:
        return None


@contextmanager
def real_mariadb(settings: Mapping[str, str] | None = None) -> Iterator[int]:
    """The port of a server with the empty database `dataprism`. Its user `root` has no password."""
    program = MYSQLD or shutil.which("mariadbd", path="/usr/sbin:/usr/local/bin:/usr/bin")
    if not program:
        pytest.skip("MariaDB is not installed: run scripts/setup test")
    with tempfile.TemporaryDirectory(prefix="mariadb-", dir="/tmp") as place:
        quiet = {"cwd": place, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        common = ["--no-defaults", f"--datadir={place}/data", *(["--user=root"] if os.geteuid() == 0 else [])]
        if MYSQLD:
            first, own = [program, *common, "--initialize-insecure"], ["--mysqlx=OFF"]
        else:
            own = ["--innodb-log-file-size=16M", "--binlog-format=ROW"]
            first = ["mariadb-install-db", *common, "--auth-root-authentication-method=normal", "--skip-test-db", own[0]]
        subprocess.run(first, check=True, timeout=PATIENCE_SECONDS, **quiet)
        port = free_port()
        server = ServerProcess(
            port,
            [program, *common, *own, "--bind-address=127.0.0.1", f"--port={port}", f"--socket={place}/socket", "--log-bin=binlog",
             "--server-id=1", "--character-set-server=utf8mb4", "--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0",
             *(f"--{name}={value}" for name, value in (settings or {}).items())], quiet, lambda: answers(port), signal.SIGKILL)
        try:
            server.start()
            with until("MariaDB", lambda: answers(port)) as connection:
                connection.query("CREATE DATABASE dataprism")
            yield port
        finally:
            server.kill()
