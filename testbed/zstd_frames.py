"""Looks into the compressed parts of a file, whatever its format."""

import ctypes
import re

FRAME_BYTES_MAX = 1 << 22


def unpacked(content: bytes) -> bytes:
    """The content, and behind it that of each zstd frame in it."""
    zstd, target, parts = ctypes.CDLL("libzstd.so.1"), ctypes.create_string_buffer(FRAME_BYTES_MAX), [content]
    zstd.ZSTD_findFrameCompressedSize.restype = zstd.ZSTD_decompress.restype = ctypes.c_ssize_t
    for found in re.finditer(re.escape(b"\x28\xb5\x2f\xfd"), content):
        rest = content[found.start():]
        if (size := zstd.ZSTD_findFrameCompressedSize(rest, ctypes.c_size_t(len(rest)))) > 0:
            parts.append(target[:max(0, zstd.ZSTD_decompress(target, ctypes.c_size_t(len(target)), rest, ctypes.c_size_t(size)))])
    return b"".join(parts)
