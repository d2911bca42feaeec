"""A function in Python may give any buffer as its bytes."""

import struct
from pathlib import Path

from test_python import started, written

from testbed.postgres_client import connect
from testbed.support import Bare

PLUGIN = """
from array import array

VALUES = [array("f", [1, 2]), None, memoryview(b"abcdef").cast("B", (2, 3)), bytearray(b"gh")]

@function
def one(n: int) -> bytes:
    return VALUES[n]

@function
def several(n: int) -> list[bytes]:
    return VALUES[n:]
"""


def test_each_row_gets_all_bytes_of_its_buffer(bare: Bare, folder: Path) -> None:
    values = [struct.pack("2f", 1, 2), None, b"abcdef", b"gh"]
    with connect(started(bare, plugins=written(folder, PLUGIN))) as db:
        rows = db.execute("SELECT one(n), several(n) FROM generate_series(0, 3) n ORDER BY n").fetchall()
    assert rows == [(values[n], values[n:]) for n in range(4)]
