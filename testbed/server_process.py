"""The process of a database's server, which a test can crash, and put back to a copy of its files."""

import math
import shutil
import signal
import subprocess
from collections.abc import Callable
from typing import Any

from testbed.support import until

BY_PORT: dict[int, "ServerProcess"] = {}


class ServerProcess:
    def __init__(self, port: int, command: list, options: dict[str, Any], is_ready: Callable[[], object], ending: signal.Signals) -> None:
        """Its files are in the folder `data` of its working directory. `ending` ends it at once."""
        self.command, self.options, self.is_ready, self.ending = command, options, is_ready, ending
        self.data = options["cwd"] + "/data"
        BY_PORT[port] = self

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, **self.options)
        # A server in Java can take minutes on a busy machine. The test's own limit ends the wait.
        until("the database's server", self.is_ready, math.inf)

    def kill(self) -> None:
        self.process.send_signal(self.ending)
        self.process.wait()

    def crash(self, saves: bool = False, restores: bool = False) -> None:
        self.kill()
        if saves or restores:
            original, copy = (self.data, self.data + ".saved") if saves else (self.data + ".saved", self.data)
            shutil.rmtree(copy, ignore_errors=True)
            subprocess.run(["cp", "-a", original, copy], check=True)
        self.start()
