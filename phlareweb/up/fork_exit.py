"""Ends a process that was forked: as any other, but without taking down what it shares with its parent.

The interpreter frees each object before it ends. For code and kernels that the parent loaded, that takes a third of a
second of a core, and copies the memory first.
"""

from __future__ import annotations

import atexit
import os
import sys
import threading
from collections.abc import Callable


def run_and_end(run: Callable[[], object]) -> None:
    """End this process with the code with which ``run`` exits; never returns.

    Waits for threads and runs exit handlers, as ``multiprocessing`` does for its processes. An exception and an exit
    with a text are raised: the interpreter prints them.
    """
    try:
        run()
        code = 0
    except SystemExit as ended:
        if isinstance(ended.code, str):
            raise
        code = int(ended.code or 0)
    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)
