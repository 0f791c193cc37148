"""Finds out whether the C extension may be imported."""

from __future__ import annotations

import sys
from _imp import extension_suffixes
from os.path import dirname, exists, join

IS_FREE_THREADED = "t" in getattr(sys, "abiflags", "")


def check_extension() -> None:
    """Raise ImportError if this is free-threaded Python, and the extension was not built for it.

    It would import the build for the stable ABI instead, and crash.
    """
    if IS_FREE_THREADED and not exists(join(dirname(__file__), f"_native{extension_suffixes()[0]}")):
        raise ImportError("the extension was not built for this free-threaded Python")
