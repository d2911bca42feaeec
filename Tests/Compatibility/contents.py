"""Reads what a story has kept, so that it can prove what its archive has."""

import contextlib
import pathlib
import shutil
import sqlite3
import struct
import tempfile

import cramjam
from steps import Mismatch

# These are cases of `StateBlock.Kind`.
COLD_BLOCK, CHANGED_BLOCK = 5, 6


def need(what: str, is_there: object) -> None:
    if not is_there:
        raise Mismatch(f"the archive would lack {what}")


def ask_log(folder: pathlib.Path, query: str) -> list[tuple]:
    """Queries a copy of the embedded log, because opening it changes its files."""
    with tempfile.TemporaryDirectory() as place:
        for path in (folder / "data" / "log").glob("log.sqlite*"):
            if path.is_file():
                shutil.copy(path, place)
        with contextlib.closing(sqlite3.connect(f"{place}/log.sqlite")) as log:
            return log.execute(query).fetchall()


def whole_topics(folder: pathlib.Path) -> set[str]:
    """Returns the topics that still have the first record of a partition."""
    return {name for name, in ask_log(folder, "SELECT name FROM topics JOIN batches ON topic = topics.id WHERE first = 0")}


def tables_with(kind: int, folder: pathlib.Path) -> set[bytes]:
    """Returns the tables of state that have such a block in a snapshot. `SnapshotFile` and `DeltaCodec` describe the format."""
    found = set()
    for path in folder.rglob("*.state"):
        if path.name.endswith(".cold.state"):
            continue
        data = path.read_bytes()
        start, length = struct.unpack("<QQ", data[-32:-16])
        index = bytes(cramjam.zstd.decompress(data[start:start + length]))
        # The second delta begins with the names and the kinds of all blocks.
        head, _, rest = index.rpartition(b"\x04text\0")
        count = int.from_bytes(head[-4:], "little")
        ends = struct.unpack_from(f"<{count + 1}I", rest)
        names, _, kinds = rest[4 * len(ends):].partition(b"\x08smallint\0")
        found |= {names[ends[row]:ends[row + 1]] for row in range(count) if kinds[2 * row] == kind}
    return found
