"""The entry script of the uploader process, which inherits its listening socket as standard input.

The script runs in Python's isolated mode, without site-packages. ``phlare run`` passes its options in a single
argument.
"""

from __future__ import annotations

import os
import select
import sys

TYPE_CHECKING = False  # importing typing would delay the fork
if TYPE_CHECKING:
    from phlareweb.agent.delivery.cell_tables import Report
    from phlareweb.agent.delivery.reporter import Reporter

_START_SECONDS = 0.25


def main() -> None:
    """Detach from the profiled program, then upload its profiles until the program exits."""
    os.setsid()  # not by `posix_spawn`, which lacks this option in conda's and uv's builds
    # The program must not see a child that it did not start, so this happens before any slow import.
    if os.fork():
        os._exit(0)
    os.closerange(3, os.sysconf("SC_OPEN_MAX"))
    root = os.path.abspath(os.path.join(__file__, *[os.pardir] * 4))
    os.chdir("/")
    sys.path.append(root)
    # The imports would compete with the start of the program, which is over when its first message arrives.
    select.select([0], [], [], _START_SECONDS)
    from phlareweb.agent.delivery.reporter import Reporter
    from phlareweb.agent.delivery.uploader import serve

    serve(_run_reporter if sys.argv[1:] else Reporter, _cell_report)
    os._exit(0)  # a sender thread may still be blocked in a DNS lookup


def _run_reporter() -> Reporter:
    """Return the reporter of ``phlare run``, which shares the server's rules for tables of lines."""
    import json

    from phlareweb.agent.delivery.reporter import RunOptions
    from phlareweb.cli.run_summary.reporter import RunReporter

    return RunReporter(RunOptions(**json.loads(sys.argv[1])))


def _cell_report(start_ns: int) -> Report:
    from phlareweb.cli.run_summary.cell_report import CellReport

    return CellReport(start_ns)


if __name__ == "__main__":
    main()
