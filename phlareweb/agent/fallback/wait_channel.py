"""Reads from the kernel what a thread is waiting for."""

from __future__ import annotations

import os
from contextlib import suppress

_libc = None
with suppress(ImportError, OSError):  # some builds have no ctypes
    import ctypes

    _libc = ctypes.PyDLL(None)  # unlike the functions of `os`, its calls hold the GIL


def is_sleeping(native_id: int) -> bool:
    """Return whether a thread is certainly in a sleep or in I/O. A futex proves nothing, because the GIL is one."""
    path = b"/proc/self/task/%d/wchan" % native_id
    if _libc is None or (descriptor := _libc.open(path, os.O_RDONLY | os.O_CLOEXEC)) < 0:
        return False
    name = ctypes.create_string_buffer(64)
    _libc.read(descriptor, name, len(name))
    _libc.close(descriptor)
    return name.value not in (b"", b"0") and b"futex" not in name.value
