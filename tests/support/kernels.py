"""Compiled kernels for tests that measure or fuzz."""

from __future__ import annotations

from ingest.jit.decorators import warm_up_module
from ingest.jit.kernel_cache import kernel_modules


def warm_up_all() -> None:
    """Import every kernel module and run its ``warm_up()``."""
    for name in kernel_modules():
        warm_up_module(name)
