"""The command, as a user runs it in a folder."""

import os
import subprocess
from pathlib import Path

from testbed.node import Node, binary
from testbed.support import PATIENCE_SECONDS


class Shell:
    def __init__(self, folder: Path, node: Node | None = None) -> None:
        self.folder, self.node = folder, node
        self.variables: dict[str, str] = {}
        folder.mkdir(parents=True, exist_ok=True)

    def write(self, files: dict[str, str]) -> "Shell":
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)
        return self

    def run(self, *words: str | Path, code: int = 0, typed: bytes = b"") -> str:
        """Its output and its errors."""
        done = subprocess.run([binary(), *words], cwd=self.folder, input=typed, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              env=os.environ | self.variables, timeout=PATIENCE_SECONDS, check=False)
        assert done.returncode == code, done.stdout.decode()
        return done.stdout.decode()

    def ask(self, *words: str | Path, code: int = 0, typed: bytes = b"") -> str:
        """The same for a command that asks the node."""
        return self.run(*words, "--url", self.node.url, code=code, typed=typed)
