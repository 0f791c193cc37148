"""The main loop of a file reader subprocess: reads calls from stdin and writes results to stdout.

Started by :mod:`ingest.adapters.files.reader_processes` as ``python -m <module> <seconds> <bytes>``.
"""

import gc
import os
import resource
import signal
import sys
from collections.abc import Callable, Sequence
from typing import Any

from ingest.adapters.files.reader_messages import decode_arguments, encode, receive, send
from ingest.profiles.reasons import Rejection

#: Run at a lower priority than pushes, which expect a response within milliseconds.
_NICENESS = 10


def serve_calls(functions: Sequence[Callable[..., Any]], seconds: int, most_bytes: int) -> None:
    """Serve calls to ``functions`` until stdin is closed. Each function takes the file as its first argument.

    ``seconds`` is the CPU time limit per call, and ``most_bytes`` is the memory limit. A call that exceeds either limit
    kills the process. The limit is on CPU time, not wall time, so that a busy machine does not reject a file that an
    idle machine would accept.
    """
    by_name = {function.__name__: function for function in functions}
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C stops the web server, which closes stdin
    os.nice(_NICENESS)
    resource.setrlimit(resource.RLIMIT_DATA, (most_bytes, most_bytes))
    # Redirect stdout to stderr, so that output from libraries cannot corrupt the results.
    calls, results = sys.stdin.buffer, os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    # A call creates up to millions of objects that live until it ends, so collections during it would free nothing.
    gc.freeze()
    gc.disable()
    while True:
        try:
            function = by_name[receive(calls).decode()]
        except EOFError:
            return
        signal.setitimer(signal.ITIMER_PROF, seconds)
        try:
            arguments = decode_arguments(function, receive(calls))
            result = function(receive(calls), *arguments)
            rejection = result if isinstance(result, Rejection) else None
            send(results, encode(rejection), encode(None if rejection else result))
        except MemoryError:
            os.kill(os.getpid(), signal.SIGKILL)  # the process state can no longer be trusted
        signal.setitimer(signal.ITIMER_PROF, 0)
        del result
        gc.collect()
        gc.freeze()  # the first calls load kernels, which every later collection would visit
