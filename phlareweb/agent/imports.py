"""Describes what a process has imported. The uploader finds the distributions, so that the program reads no file."""

from __future__ import annotations

import sys
from collections.abc import Iterable

from phlareweb.agent.schemas import SampleKey

_PYTHON = sys.version.partition(" ")[0]


def import_sample(modules: Iterable[str]) -> SampleKey | None:
    """Return a sample of ``schemas.IMPORTS``, or None if all top-level modules are in the standard library.

    Each other module is a frame. The labels are the Python version, and the folders of ``sys.path`` in their order.
    """
    # A program may put any object into `sys.modules` and `sys.path`, which is None during shutdown.
    names = [name for name in modules if type(name) is str and "." not in name and name not in sys.stdlib_module_names]
    if not names:
        return None
    folders = [("folder", folder) for folder in sys.path or () if type(folder) is str and folder.startswith("/")]
    return tuple([(name, "", 0) for name in names]), (("python", _PYTHON), *folders)
