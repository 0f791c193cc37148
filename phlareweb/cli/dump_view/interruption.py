"""The view with which the report of ``phlare run`` begins after Ctrl-C or SIGTERM."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from phlareweb.agent.delivery.dumps import ProcessDump
from phlareweb.agent.delivery.source_files import SourceFile
from phlareweb.cli.dump_view.layout import dump_lines
from phlareweb.cli.dump_view.view import DumpView
from phlareweb.cli.dump_view.wording import duration
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.common.time_units import NS_PER_SECOND

_MAX_CHILDREN = 256
#: A child that ended longer than this before the first process was not ended by the same signal.
_SAME_SIGNAL_NS = 2 * NS_PER_SECOND


class InterruptionView:
    """Collects the last dumps of a program's processes."""

    def __init__(self) -> None:
        self._root: tuple[ProcessDump, int] | None = None  #: each with the time at which its process ended
        self._children: deque[tuple[ProcessDump, int]] = deque(maxlen=_MAX_CHILDREN)

    def add(self, dump: ProcessDump, is_root: bool, now_ns: int) -> None:
        """Add the dump of a process that has ended at the monotonic time ``now_ns``, or whose program has."""
        if is_root:
            self._root = dump, now_ns
        else:
            self._children.append((dump, now_ns))

    def lines(self, source_file: Callable[[str], SourceFile | None], own_code: OwnCode) -> list[str]:
        """Return the view, or nothing unless a signal has ended the program's first process."""
        if self._root is None:
            return []
        root, ended_ns = self._root
        children: dict[int, ProcessDump] = {}
        for dump, at_ns in self._children:
            if at_ns >= ended_ns - _SAME_SIGNAL_NS:
                children.setdefault(dump.pid, dump)
        view = DumpView([root, *children.values()], source_file, own_code, peers=None)
        title = f"phlare: interrupted. This is what it was doing, {duration(ended_ns - root.taken_ns)} before its end:"
        return [title, *dump_lines(view), ""]
