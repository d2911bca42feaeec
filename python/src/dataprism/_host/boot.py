"""Runs first, as `python -c`. It reads all other code from the node, so a file that was edited since changes nothing."""

import importlib.abc
import importlib.machinery
import importlib.util
import json
import linecache
import socket
import struct
import sys
from types import ModuleType
from typing import Any


class Sent(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    """Imports the modules that the node has sent."""

    def __init__(self, modules: "dict[str, dict[str, str]]") -> None:
        self.modules: dict[str, dict[str, str]] = modules

    def find_spec(self, name: str, path: object = None, target: object = None) -> "importlib.machinery.ModuleSpec | None":
        if name not in self.modules:
            return None
        return importlib.util.spec_from_loader(name, self, is_package=self.modules[name]["path"].endswith("__init__.py"))

    def exec_module(self, module: ModuleType) -> None:
        path, text = self.modules[module.__name__]["path"], self.modules[module.__name__]["text"].lstrip("\ufeff")
        module.__file__ = path
        linecache.cache[path] = (len(text), None, text.splitlines(True), path)
        exec(compile(text, path, "exec"), module.__dict__)  # noqa: S102


def main() -> None:
    if sys.version_info < (3, 10):  # noqa: UP036
        sys.exit(f"plug-ins need Python 3.10 or later, and {sys.executable} is {sys.version.split()[0]}")
    # The node's working directory is no place for modules.
    sys.path[:] = [folder for folder in sys.path if folder]
    link = socket.socket(fileno=3)
    link.set_inheritable(False)
    size, *_, note_size = struct.unpack("6q", link.recv(48, socket.MSG_WAITALL))
    start: dict[str, Any] = json.loads(link.recv(size - 40, socket.MSG_WAITALL)[:note_size])
    if importlib.util.find_spec("dataprism") is None:
        start["host"]["dataprism"] = {"path": "dataprism/__init__.py", "text": "from .functions import *"}
    sys.meta_path.insert(0, Sent(start["host"]))
    # Installed packages come first, so a plug-in may have the name of the library that it uses.
    sys.meta_path.append(Sent(start["files"]))
    importlib.import_module("dataprism._host.serving").serve(link, start["files"])


if __name__ == "__main__":
    main()
