"""Exits a forked process cleanly, but without the interpreter's teardown.

A normal exit frees every object. Freeing the code and kernels inherited from the parent takes 0.3 s of CPU time and
triggers copy-on-write of the shared memory.
"""

import atexit
import os
import sys
import threading
from collections.abc import Callable


def run_and_end(run: Callable[[], object]) -> None:
    """Call ``run``, then exit the process with its exit code. Never returns.

    Like ``multiprocessing``, this joins threads and runs exit handlers first. Exceptions, including a ``SystemExit``
    with a message, propagate so that the interpreter prints them.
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
