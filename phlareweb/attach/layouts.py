"""Selects the offsets for reading the stacks of another process."""

from __future__ import annotations

import struct

from phlareweb.agent.layout import DEBUG_OFFSET_POSITIONS, LAYOUTS, REMOTE_LAYOUTS, Layout, RemoteLayout

_COOKIE, _FREE_THREADED, _FINAL_RELEASE = b"xdebugpy", 16, 0xF0
#: How much of ``_PyRuntime`` :func:`layout_for` needs.
RUNTIME_HEADER_BYTES = 512


def layout_for(hex_version: int, runtime: bytes) -> tuple[Layout, RemoteLayout] | None:
    """Return the offsets of a Python version, or None if that Python is not supported.

    ``hex_version`` is its ``sys.hexversion``, and ``runtime`` holds the first bytes of its ``_PyRuntime``.
    """
    version = hex_version >> 24, hex_version >> 16 & 0xFF
    if hex_version & 0xFF != _FINAL_RELEASE:
        return None
    if version in DEBUG_OFFSET_POSITIONS and runtime.startswith(_COOKIE) and not runtime[_FREE_THREADED]:
        offsets = (struct.unpack_from("<Q", runtime, position)[0] for position in DEBUG_OFFSET_POSITIONS[version])
        return LAYOUTS[version], RemoteLayout(*offsets)
    return (LAYOUTS[version], REMOTE_LAYOUTS[version]) if version in REMOTE_LAYOUTS else None
