"""The callers and callees of one function or line of a saved run, which may also be a library's."""

from __future__ import annotations

import re
from collections import Counter
from typing import Final, NamedTuple

from phlareweb.cli.run_summary.saved_run import SavedRun
from phlareweb.common.profiles.call_sites import IMPORTER_FILES, CallSite

_POSITION: Final = re.compile(r"(.+):([0-9]{1,9})")
_MAX_SUGGESTIONS: Final = 5

#: The part of the duration and the CPU time of each site, largest first.
SiteTimes = dict[CallSite, tuple[int, int]]


class NoMatchError(Exception):
    """No sample has the function or line, or the name is ambiguous."""


class Neighbours(NamedTuple):
    """A function or a line. In a recursion, the callers are those of its outermost frame, and the rest is of the
    innermost one. So each list counts any time once.
    """

    name: str
    duration_ns: int
    cpu_ns: int
    callers: SiteTimes
    lines: SiteTimes
    callees: SiteTimes  #: functions, without line numbers


def find_neighbours(run: SavedRun, wanted: str) -> Neighbours:
    """Look up ``FUNCTION``, ``FILE:FUNCTION`` or ``FILE:LINE``. Leading folders and classes are optional.

    Raises NoMatchError.
    """
    sites = {frame: CallSite(*frame).statement for frame in {frame for time in run.stacks for frame in time.stack}}
    matches = _matching_sites(set(sites.values()), wanted)
    durations, cpu = ([Counter[CallSite]() for _ in range(3)] for _ in range(2))
    for stack, duration_ns, cpu_ns, _ in run.stacks:
        frames = [site for site in map(sites.__getitem__, stack) if site in matches or not _is_importer(site)]
        if positions := [at for at, site in enumerate(frames) if site in matches]:
            innermost, outermost = positions[0], positions[-1]
            callee = [site._replace(line=0) for site in frames[:innermost][-1:]]
            for index, found in enumerate((frames[outermost + 1 :][:1], [frames[innermost]], callee)):
                for site in found:
                    durations[index][site] += duration_ns
                    cpu[index][site] += cpu_ns
    callers, lines, callees = map(_ranked, durations, cpu)
    return Neighbours(wanted, durations[1].total(), cpu[1].total(), callers, lines, callees)


def _matching_sites(sites: set[CallSite], wanted: str) -> set[CallSite]:
    file, _, name = wanted.rpartition(":")
    in_file = {site for site in sites if not file or f"/{site.file}".endswith(f"/{file.removeprefix('./')}")}
    if position := _POSITION.fullmatch(wanted):
        matches = {site for site in in_file if site.line == int(position[2])}
    else:
        matches = {site for site in in_file if name in (site.function, site.qualified_name)}
        matches = matches or {site for site in in_file if site.function.endswith(f".{name}")}
    if not matches:
        raise NoMatchError(f"no sample has {wanted}. Write FUNCTION, FILE:FUNCTION or FILE:LINE, as in job.py:12")
    names = sorted({f"{site.file}:{site.line if position else site.function}" for site in matches})
    if len(names) > 1:
        raise NoMatchError(f"{wanted} has {len(names)} matches, such as {', '.join(names[:_MAX_SUGGESTIONS])}")
    return matches


def _is_importer(site: CallSite) -> bool:
    return site.file.startswith(IMPORTER_FILES)


def _ranked(durations: Counter[CallSite], cpu: Counter[CallSite]) -> SiteTimes:
    sites = sorted(durations, key=lambda site: (-max(durations[site], cpu[site]), site))
    return {site: (durations[site], cpu[site]) for site in sites}
