"""The slowest tests of a pytest session. pytest measures them, and samples give their lines."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from heapq import nlargest
from typing import Final

from phlareweb.agent import schemas
from phlareweb.agent.delivery.accumulator import add_samples
from phlareweb.agent.delivery.profiles import ProcessProfile, Samples, Stack
from phlareweb.cli.run_summary.layout import inline_source
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.cli.run_summary.source_edits import place_of
from phlareweb.cli.run_summary.stack_sums import Quota
from phlareweb.cli.run_summary.tables import Table
from phlareweb.common.line_costs.costs import MIN_SAMPLES
from phlareweb.common.line_costs.rows import SourceTexts
from phlareweb.common.profiles.call_sites import CallSite, is_own_file
from phlareweb.common.text.service_lines import RowText
from phlareweb.common.text.units import counted, quantity

#: A test that waits for a task, a thread or a process has samples of its own for that time.
_LINKS: Final = frozenset({schemas.CHILD_TASK, schemas.WORKER_THREAD, schemas.WORKER_PROCESS})
#: A forked child of ``multiprocessing`` has its parent's frames below this function.
_CHILD_START: Final = "BaseProcess._bootstrap"
#: Of a test's duration. Smaller lines and fixtures are not listed.
_MIN_SHARE: Final = 0.1
_MAX_LINES: Final = 2

#: A function's name and file.
_Function = tuple[str, str]


class SlowTests:
    """The durations of the tests, and the wall time of their innermost lines."""

    def __init__(self) -> None:
        self._durations: Samples = {}
        self._quota = Quota()
        #: Wall time and samples, by the user's functions on a stack and its innermost line.
        self._lines: dict[tuple[frozenset[_Function], CallSite], list[int]] = {}

    def add(self, profiles: Iterable[ProcessProfile], own_code: OwnCode) -> None:
        """Add the profiles of a process."""
        for profile in profiles:
            if profile.schema == schemas.TEST_TIMES:
                add_samples(self._durations, profile.samples)
            elif profile.schema.name == schemas.WALL.name and self._durations:
                for (stack, _), (wall_ns, samples) in profile.samples.items():
                    self._add_stack(stack, wall_ns, samples, own_code)

    def tables(self, sources: SourceTexts, max_rows: int) -> list[Table]:
        """Return the table of the slowest tests, or nothing unless there are several tests."""
        times = {CallSite(*stack[0]): values for (stack, _), values in self._durations.items()}
        cases, total_ns = sum(values[0] for values in times.values()), sum(sum(values[1:]) for values in times.values())
        if len(times) < 2 or not total_ns:
            return []
        rows, shares = [], []
        for test in nlargest(max_rows, times, key=lambda test: sum(times[test][1:])):
            count, call_ns, fixtures_ns = times[test]
            duration_ns = call_ns + fixtures_ns
            parts = [counted(count, "case")] if count > 1 else []
            parts += [f"setup and teardown {_time(fixtures_ns)}"] if fixtures_ns >= _MIN_SHARE * duration_ns else []
            details = list(self._first_lines(test, call_ns, _MIN_SHARE * duration_ns, sources))
            rows.append(RowText(_time(duration_ns), place_of(test), ", ".join(parts), "", details))
            shares.append(duration_ns / total_ns)
        return [Table(f"The slowest of {counted(cases, 'test')}, which took {_time(total_ns)} in all", rows, shares)]

    def _add_stack(self, stack: Stack, wall_ns: int, samples: int, own_code: OwnCode) -> None:
        if not _LINKS.isdisjoint(stack) or any(function == _CHILD_START for function, _, _ in stack):
            return
        # Not `own_code.lines`, which ends at the dispatcher of a test client's request, before the test.
        lines = [CallSite(*frame).statement for frame in stack if is_own_file(frame[1], own_code.packages)]
        if not lines:
            return
        if (key := (frozenset(line[:2] for line in lines), lines[0])) in self._lines or self._quota.reserve():
            sums = self._lines.setdefault(key, [0, 0])
            sums[0] += wall_ns
            sums[1] += samples

    def _first_lines(self, test: CallSite, call_ns: int, min_ns: float, sources: SourceTexts) -> Iterator[str]:
        times: Counter[CallSite] = Counter()
        samples: defaultdict[CallSite, int] = defaultdict(int)
        for (functions, line), (wall_ns, count) in self._lines.items():
            if test[:2] in functions:
                times[line] += wall_ns
                samples[line] += count
        # Samples may exceed the measured time by chance, or because another test calls this function.
        factor = min(1.0, call_ns / (times.total() or 1))
        for line, wall_ns in times.most_common(_MAX_LINES):
            if factor * wall_ns >= min_ns:
                source = inline_source(sources.function_at(line).get(line.line, "").strip())
                yield f"{'~' * (samples[line] < MIN_SAMPLES)}{_time(factor * wall_ns)} {place_of(line)}{source}"


def _time(time_ns: float) -> str:
    return quantity(round(time_ns), "nanoseconds")
