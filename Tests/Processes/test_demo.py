"""scripts/demo, stopped and started again."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from testbed import processes
from testbed.support import PATIENCE_SECONDS, ROOT, until


@pytest.mark.seconds(30)
@pytest.mark.holds("cluster-up")
def test_the_demo_leaves_no_process_and_renews_only_its_own_idle_data(folder: Path) -> None:
    data, output = folder / "demo", folder / "output"

    def play(ending: signal.Signals, awaited: str = "the console is at") -> str:
        others = set(processes.descendants())
        with output.open("w") as file:
            demo = subprocess.Popen(["env", "--default-signal", f"{ROOT}/scripts/demo", "--data", data, "--http", "0"], stdout=file, stderr=file)
        until("a node", lambda: (data / "a/lock").exists() and awaited in output.read_text())
        demo.send_signal(ending)
        if awaited:
            until("the stop", lambda: "stopping" in output.read_text())
            demo.send_signal(signal.SIGINT)
        demo.wait(PATIENCE_SECONDS)
        assert set(processes.descendants()) <= others
        assert "Traceback" not in output.read_text()
        return output.read_text()

    def idle() -> None:
        for name in ("a/old", "notes"):
            (data / name).touch()
        for path in data.rglob("*"):
            os.utime(path, (1, 1))

    play(signal.SIGINT, awaited="")
    idle()
    assert "starts afresh" in play(signal.SIGHUP)
    assert not (data / "a/old").exists() and (data / "notes").exists()
    (data / "made-by-demo").unlink()
    idle()
    assert "starts afresh" not in play(signal.SIGINT)
    assert (data / "a/old").exists() and not (data / "made-by-demo").exists()
