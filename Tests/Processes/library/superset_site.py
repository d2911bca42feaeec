"""A Superset of its own on loopback, with the user `ada` and the password `secret`."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import tools

from testbed.node import free_port
from testbed.pace import polls

# One process sets it up and serves, because each start takes long.
PROGRAM = """
import sys, flask_migrate
from superset.app import create_app
app = create_app()
with app.app_context():
    flask_migrate.upgrade()
    app.appbuilder.add_permissions(update_perms=True)
    users = app.appbuilder.sm
    users.sync_role_definitions()
    users.add_user("ada", "Ada", "L", "ada@example.com", users.find_role("Admin"), "secret")
    app.appbuilder.session.commit()
app.run("127.0.0.1", int(sys.argv[1]))
"""


@contextmanager
def superset(home: Path) -> Iterator[str]:
    python, port, log = tools.python("superset"), free_port(), home / "superset.log"
    variables = os.environ | tools.QUIET | {"SUPERSET_HOME": str(home), "SUPERSET_SECRET_KEY": os.urandom(32).hex()}
    with log.open("w") as file:
        process = subprocess.Popen([python, "-u", "-c", PROGRAM, str(port)], cwd=home, env=variables, stdout=file, stderr=file)
    try:
        # Its migrations can take minutes on a busy machine, so only the test's own time limit applies.
        for _ in polls(float("inf")):
            if "Serving Flask app" in log.read_text() or process.poll() is not None:
                break
        assert process.poll() is None, log.read_text()[-3000:]
        yield f"http://127.0.0.1:{port}"
    finally:
        process.kill()
        process.wait()
