"""The loop of processes that read files: calls come in on standard input, answers go out on standard output.

Started by :mod:`ingest.adapters.files.reader_processes` as ``python -m <module> <seconds> <bytes>``.
"""

from __future__ import annotations

import os
import resource
import signal
import sys
from collections.abc import Callable, Sequence
from typing import Any

from ingest.adapters.files.reader_messages import decode_arguments, encode, receive, send
from ingest.profiles.reasons import Rejection

#: Behind pushes, which wait for an answer of milliseconds.
_NICENESS = 10


def serve_calls(functions: Sequence[Callable[..., Any]], seconds: int, most_bytes: int) -> None:
    """Answer calls of ``functions``, the first parameter of each of which is the file, until the input ends.

    One that takes more seconds of CPU, or more memory, is the end of the process. Time that others have is not counted:
    on a busy machine a file would be refused that is read on an idle one.
    """
    by_name = {function.__name__: function for function in functions}
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C ends the web server, and with it the input
    os.nice(_NICENESS)
    resource.setrlimit(resource.RLIMIT_DATA, (most_bytes, most_bytes))
    # Nothing that a library prints may get between the answers.
    calls, answers = sys.stdin.buffer, os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    while True:
        try:
            function = by_name[receive(calls).decode()]
        except EOFError:
            return
        signal.setitimer(signal.ITIMER_PROF, seconds)
        try:
            arguments = decode_arguments(function, receive(calls))
            answer = function(receive(calls), *arguments)
            refusal = answer if isinstance(answer, Rejection) else None
            send(answers, encode(refusal), encode(None if refusal else answer))
        except MemoryError:
            os.kill(os.getpid(), signal.SIGKILL)  # what is left is no state to go on from
        signal.setitimer(signal.ITIMER_PROF, 0)
        del answer
