"""What belongs to the plug-in's own files: the frames of a traceback, and the classes in a state."""

import copy
import io
import linecache
import os
import pickle
import re
import sys
import traceback
from types import BuiltinFunctionType, FunctionType
from typing import Any

paths: set[str] = set()

PLAIN: set[str] = {
    *(f"builtins.{name}" for name in ("set", "frozenset", "list", "dict", "tuple", "int", "float", "str", "bool", "complex", "range")),
    *(f"datetime.{name}" for name in ("datetime", "date", "time", "timedelta", "timezone")),
    *(f"collections.{name}" for name in ("deque", "Counter", "defaultdict", "OrderedDict")),
    "decimal.Decimal", "fractions.Fraction", "uuid.UUID",
}


def describe(error: Exception) -> str:
    """The error and its traceback.

    A row that is taken back must give the same dead letter, on any node and after edits elsewhere in the file.
    So this has no folders and no addresses, and counts lines from the top of their function.
    """
    if isinstance(error, MemoryError):
        raise error
    lines = [re.sub(r" at 0x[0-9a-f]+", "", f"{type(error).__name__}: {error}")[:800].replace("\0", "")]
    frames = [(frame.f_code, number) for frame, number in traceback.walk_tb(error.__traceback__) if frame.f_code.co_filename in paths]
    if frames:
        lines.append("Traceback (most recent call last):")
    for code, number in frames[-6:]:
        # An old version is kept as tools.v1.py.
        name = os.path.basename(code.co_filename).partition(".")[0]
        lines.append(f'  File "{name}.py", line {number - code.co_firstlineno + 1} of {code.co_name}')
        lines.append("    " + linecache.getline(code.co_filename, number).strip()[:120])
    return "\n".join(lines)


def allowed(module: str, name: str) -> Any:
    """States come back from snapshots, which clients can import. So they must not name code other than the plug-in's classes."""
    if f"{module}.{name}" in PLAIN:
        return getattr(__import__(module), name)
    found: Any = sys.modules.get(module)
    if getattr(found, "__file__", None) in paths:
        for part in name.split("."):
            found = getattr(found, part, None)
        if isinstance(found, type) and found.__module__ == module:
            return found
    raise TypeError(f"a state cannot hold {module}.{name}; use plain values, collections and the plug-in's own classes")


class Writer(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, (type, FunctionType, BuiltinFunctionType)):
            allowed(value.__module__, value.__qualname__)
        return NotImplemented


class Reader(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        return allowed(module, name)


def new(kind: Any) -> Any:
    """A first state. It gets its own copy of a list in the class's body, or all keys would share that. Constants stay."""
    state = kind()
    for name, value in (item for base in kind.__mro__[:-1] for item in vars(base).items()):
        if value.__hash__ is None and not name.startswith("__") and not name.isupper() and getattr(state, name) is value:
            setattr(state, name, copy.deepcopy(value))
    return state


def save(state: Any) -> bytes:
    out = io.BytesIO()
    Writer(out, protocol=5).dump(state)
    return out.getvalue()


def restore(data: bytes) -> Any:
    return Reader(io.BytesIO(data)).load()
