"""The npm package against a node, in Node.js. typescript_client.mjs has the scenarios, and asks here for what it cannot do itself."""

import json
import os
import subprocess
import threading
from pathlib import Path

import pytest
from application import ENVIRONMENT, serve

from testbed.pace import PATIENCE_SECONDS
from testbed.support import ROOT, Bare, run, succeed

pytestmark = pytest.mark.seconds(8)
# In these scenarios, the script plays the node and moves the time.
PLAYED = ["arguments", "values", "positions", "pages", "unreachable", "largest", "waits", "overdue", "together", "slow", "behind"]
# What React declares, and how a component uses the client.
COMPONENT = """
import {Client, DataprismError} from 'dataprism';
declare function useSyncExternalStore<Snapshot>(subscribe: (onStoreChange: () => void) => () => void, getSnapshot: () => Snapshot): Snapshot;
const query = new Client({url: 'https://data.example.com', token: async () => 'a token'}).query<{title: string}>('ranked', {least_rank: 1});
const {rows, error} = useSyncExternalStore(query.subscribe, query.getSnapshot);
export const shown: string[] = error instanceof DataprismError ? [error.code] : rows.map(row => row.title);
// @ts-expect-error: the rows have the type that the call names.
rows[0].missing;
"""


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A project in which the package lies as npm installs it."""
    project = tmp_path_factory.mktemp("page")
    (target := project / "node_modules/dataprism").mkdir(parents=True)
    succeed("tar", "-xf", succeed(f"{ROOT}/packaging/npm", project).strip(), "--strip-components", "1", "-C", target)
    return project


def test_the_package_has_types_that_fit_react(installed: Path, bare: Bare) -> None:
    manifest = json.loads((installed / "node_modules/dataprism/package.json").read_text())
    assert "dependencies" not in manifest and bare.command("--version").split()[1] == manifest["version"]
    (installed / "component.ts").write_text(COMPONENT)
    succeed("tsc", "--noEmit", "--strict", "--target", "es2020", "--lib", "es2020", "--moduleResolution", "node", installed / "component.ts")


@pytest.mark.parametrize("scenario", PLAYED)
def test_the_client_with_a_played_node(installed: Path, scenario: str) -> None:
    environment = os.environ | {"NODE_URL": "", "CLIENT": str(installed / "node_modules/dataprism/lib/index.js")}
    subprocess.run(["node", Path(__file__).with_name("typescript_client.mjs"), scenario], env=environment, stdin=subprocess.DEVNULL,
                   timeout=PATIENCE_SECONDS, check=True)


@pytest.mark.parametrize("scenario", ["rows", "texts", "tokens", "users", "expiry", "restart", "idle"])
def test_the_client(installed: Path, bare: Bare, scenario: str) -> None:
    options = next((own for own in ([], ["--experimental-websocket"]) if run("node", *own, "-e", "WebSocket")[0] == 0), None)
    if options is None:
        pytest.skip("Node.js has a WebSocket only from version 20.10 on. test_task_board.py runs the client in Chromium")
    admin = serve(bare)
    actions = {"sql": admin.sql, "push": lambda rows: admin.append("tasks", rows)["token"], "kill": lambda _: bare.kill(),
               "start": lambda text: bare.start() and admin.sql(text)}
    environment = os.environ | ENVIRONMENT | {"NODE_URL": bare.url, "CLIENT": str(installed / "node_modules/dataprism/lib/index.js")}
    with subprocess.Popen(["node", *options, Path(__file__).with_name("typescript_client.mjs"), scenario], env=environment, text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as page:
        (limit := threading.Timer(PATIENCE_SECONDS, page.kill)).start()
        try:
            for line in page.stdout:
                action, argument = json.loads(line)
                print(json.dumps(actions[action](argument)), file=page.stdin, flush=True)
        finally:
            limit.cancel()
    assert page.returncode == 0
