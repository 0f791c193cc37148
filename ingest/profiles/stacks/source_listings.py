"""Combines a function's source text with its values per line. Each version of the text gets its own listing.

Profiles carry the text in the ``system_name`` of their functions, in the format that
:mod:`phlareweb.agent.delivery.source_text` describes. A file version is identified by its digest, and samples are shown
with the text of the version that they were taken from. Samples of an unknown version are shown with a file's only
text, provided that their line numbers fit it.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.function_lines import FunctionFrames

MAX_LISTINGS: Final = 20
#: The limit for the text of one listing. The agent stays far below this limit, but any client can send source text.
MAX_TEXT_LINES: Final = 1000
_SOURCE: Final = re.compile(r"source:([0-9a-f]{16})(?::([1-9][0-9]{0,8})\n(.*))?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class ListedLine:
    """A line that has text, a value, or both."""

    line: int  #: 0 = unknown
    text: str | None
    self_value: int
    total_value: int


@dataclass(frozen=True, slots=True)
class Listing:
    """A function's values per line, for one version of one file.

    Samples that match no source text share one listing per file.
    """

    file: str
    self_value: int
    total_value: int
    lines: tuple[ListedLine, ...]  #: sorted by line number
    assumed_value: int  #: the part of the total from profiles without source text, matched by line number


class _Version(NamedTuple):
    file: str
    text: tuple[tuple[int, str], ...]  #: by line number


def listings_of_function(profile: StackProfile, name: str, limit: int) -> tuple[Listing, ...]:
    """Return the listings of a function, largest first.

    Each listing has at most ``limit`` lines that lack source text. Two versions of a file share a listing if the
    function's text and position are the same in both versions.
    """
    frames = FunctionFrames(profile, name)
    symbols = frames.symbols
    sources = {
        function: (
            symbols.string(symbols.function_filename[function]),
            symbols.string(symbols.function_system_name[function]),
        )
        for function in set(frames.functions)
    }
    version_of = _versions(set(sources.values()))
    assumed = _assumed_versions(
        version_of, zip(map(sources.__getitem__, frames.functions), frames.line_numbers, strict=True)
    )
    version_of |= assumed
    versions = sorted(set(version_of.values()))
    number_of = {version: number for number, version in enumerate(versions)}
    numbers = [number_of[version_of[sources[function]]] for function in frames.functions]
    by_line: dict[int, dict[int, tuple[int, int]]] = defaultdict(dict)
    for (number, line), values in frames.sums(list(zip(numbers, frames.line_numbers, strict=True))).items():
        by_line[number][line] = values
    by_origin = frames.sums(
        [(number, sources[function] in assumed) for number, function in zip(numbers, frames.functions, strict=True)]
    )
    largest = sorted(frames.sums(numbers).items(), key=lambda item: (-item[1][1], item[0]))[:MAX_LISTINGS]
    return tuple(
        Listing(
            versions[number].file,
            *values,
            _lines(dict(versions[number].text), by_line[number], limit),
            by_origin.get((number, True), (0, 0))[1],
        )
        for number, values in largest
    )


def _versions(sources: Iterable[tuple[str, str]]) -> dict[tuple[str, str], _Version]:
    """Return the file version for each pair of file and system name. Excerpts with the same digest are combined."""
    digests = {}
    texts: dict[tuple[str, str], dict[int, str]] = defaultdict(dict)
    for file, system_name in sorted(sources):
        found = _SOURCE.fullmatch(system_name)
        key = digests[file, system_name] = file, found[1] if found else ""
        if found and found[2]:
            texts[key].update(enumerate(found[3].split("\n"), int(found[2])))
    versions = {key: _Version(key[0], tuple(sorted(texts[key].items())[:MAX_TEXT_LINES])) for key in digests.values()}
    return {source: versions[key] for source, key in digests.items()}


def _assumed_versions(
    version_of: Mapping[tuple[str, str], _Version], sampled: Iterable[tuple[tuple[str, str], int]]
) -> dict[tuple[str, str], _Version]:
    """Return a version for each pair of file and system name that has no digest and fits the file's only text.

    ``sampled`` has the pairs with their sampled line numbers. A sample on a blank line, or outside the lines that are
    known of the text's version, shows that the code was different.
    """
    unknown: dict[tuple[str, str], set[int]] = defaultdict(set)
    known: dict[str, dict[_Version, set[int]]] = defaultdict(lambda: defaultdict(set))
    for source, line in set(sampled):
        if not _SOURCE.fullmatch(source[1]):
            unknown[source].add(line)
        elif version_of[source].text:
            known[source[0]][version_of[source]].add(line)
    return {
        source: version
        for source, lines in unknown.items()
        if len(known[source[0]]) == 1
        for version, seen in known[source[0]].items()
        if lines <= {0, *seen, *(line for line, text in version.text if text.strip())}
    }


def _lines(text: dict[int, str], values: dict[int, tuple[int, int]], limit: int) -> tuple[ListedLine, ...]:
    without_text = sorted(values.keys() - text.keys(), key=lambda line: (-values[line][1], line))[:limit]
    return tuple(ListedLine(line, text.get(line), *values.get(line, (0, 0))) for line in sorted([*text, *without_text]))
