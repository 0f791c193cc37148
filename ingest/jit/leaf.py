"""Kernels that count no references."""

from __future__ import annotations

from typing import Any, TypeVar

Kernel = TypeVar("Kernel")


def leaf(compiled: Kernel) -> Kernel:
    """Have a kernel that makes and returns no array leave out the references to those that it is given.

    Its caller holds them. Counting costs two atomic instructions an array and call, which was two thirds of the time of
    reading a message, where a call is a field of a few bytes.
    """
    dispatcher: Any = compiled
    dispatcher.targetoptions["_nrt"] = False
    return compiled
