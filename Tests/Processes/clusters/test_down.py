"""`cluster down` returns only when the processes have ended."""

import subprocess
import sys

import pytest

from testbed.node import binary
from testbed.support import succeed

pytestmark = pytest.mark.seconds(2)
# Holds a lock as a node does. On SIGTERM it frees the lock, and ends a second later.
SLOW_TO_END = """
import fcntl, os, signal, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
with open(sys.argv[1], "w") as lock:
    fcntl.flock(lock, fcntl.LOCK_EX)
    print(os.getpid(), file=lock, flush=True)
    print("locked", flush=True)
    signal.sigwait([signal.SIGTERM])
time.sleep(1)
"""


@pytest.mark.parametrize("lock", ["a/lock", "cluster.lock"], ids=["node", "up"])
def test_down_waits_for_a_process_that_has_freed_its_lock(tmp_path, lock):
    (tmp_path / "a").mkdir()
    with subprocess.Popen([sys.executable, "-c", SLOW_TO_END, tmp_path / lock], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "locked\n"
            succeed(binary(), "cluster", "down", "--data", tmp_path)
            assert process.poll() == 0
        finally:
            process.kill()
