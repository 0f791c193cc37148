"""Notes the exception that ends a child of ``multiprocessing``, which catches and prints it, and exits with 1."""

from __future__ import annotations

import sys
from typing import Any

from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.wrapping import wrap


def _hook_multiprocessing(profiler: ProcessProfiler, util: Any) -> None:
    """A wrapper of ``Process.run`` would miss subclasses, and add a frame to every stack of the child."""
    is_hooked = False

    def note_error() -> None:
        error = sys.exception()
        if error is None or isinstance(error, KeyboardInterrupt):  # Ctrl-C reaches every child, and is no crash
            return
        caught_at = error.__traceback__
        if caught_at is not None and caught_at.tb_frame.f_globals is vars(util.process):
            profiler.note_fatal_error(error)

    def begin_child() -> None:
        nonlocal is_hooked
        if not is_hooked:  # a fork inherits the wrapper
            is_hooked = True
            profiler.import_hooks.register("traceback", lambda module: wrap(module, "print_exc", before=note_error))

    wrap(util, "_close_stdin", before=begin_child)  # the first step of every child


HOOKS = {"multiprocessing.util": _hook_multiprocessing}
