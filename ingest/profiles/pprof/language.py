"""Determines the language of a profile from the agent's label, or else guesses it from the profile's strings.

The agent names are Pyroscope's. The guess counts strings with language-specific file extensions and name prefixes. The
language with the most matches wins, so neither a few foreign files nor the order of strings affects the result.
"""

from collections.abc import Mapping
from enum import StrEnum
from itertools import accumulate

import numpy as np

from ingest.profiles.labels.labels import label_value
from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.language_kernels import likely_language
from ingest.profiles.stacks.columns import I64, U8, Labels

LABEL_SPY = "pyroscope_spy"


class Language(StrEnum):
    """A language that can be detected. In a tie, the language that is listed first wins."""

    GO = "go"
    PYTHON = "python"
    JAVA = "java"
    NODEJS = "nodejs"
    RUBY = "ruby"
    DOTNET = "dotnet"
    RUST = "rust"
    PHP = "php"
    UNKNOWN = "unknown"


_OF_SPY = {
    "gospy": Language.GO,
    "pyspy": Language.PYTHON,
    "rbspy": Language.RUBY,
    "nodespy": Language.NODEJS,
    "dotnetspy": Language.DOTNET,
    "phpspy": Language.PHP,
    "javaspy": Language.JAVA,
    "grafana-agent.java": Language.JAVA,
    "pyroscope-rs": Language.RUST,
}

#: File extensions and function name prefixes of each language.
_SUFFIXES = {
    Language.GO: (b".go",),
    Language.PYTHON: (b".py",),
    Language.JAVA: (b".java", b".kt", b".scala"),
    Language.NODEJS: (b".js", b".mjs", b".cjs", b".ts"),
    Language.RUBY: (b".rb",),
    Language.DOTNET: (b".cs", b".fs"),
    Language.RUST: (b".rs",),
    Language.PHP: (b".php",),
}
_PREFIXES = {
    Language.JAVA: (b"java/", b"java.", b"jdk/", b"sun/"),
    Language.NODEJS: (b"node:",),
    Language.DOTNET: (b"System.", b"Microsoft.", b"lm:System."),
    Language.RUST: (b"core::", b"std::", b"alloc::"),
}


def _table(marks: Mapping[Language, tuple[bytes, ...]]) -> tuple[U8, I64, I64]:
    """Flatten the languages' suffixes or prefixes into arrays for the compiled kernel.

    Returns the concatenated bytes, the offset of each entry and the language index of each entry.
    """
    flat = [(language, mark) for language, of_language in marks.items() for mark in of_language]
    offsets = np.array([0, *accumulate(len(mark) for _, mark in flat)], np.int64)
    texts = np.frombuffer(b"".join(mark for _, mark in flat), np.uint8).copy()
    return texts, offsets, np.array([LANGUAGES.index(language) for language, _ in flat], np.int64)


#: Languages by index. UNKNOWN is last, so index -1 also maps to it.
LANGUAGES = tuple(Language)
#: The suffix and prefix arguments of :func:`likely_language`.
MARKS = (*_table(_SUFFIXES), *_table(_PREFIXES))


def declared_language(series_labels: Labels) -> Language | None:
    """Return the language that the agent declares, or None if it is missing or unknown."""
    return _OF_SPY.get(label_value(series_labels, LABEL_SPY))


def language_of(decoded: DecodedProfile, series_labels: Labels) -> Language:
    """Return the language of a validated profile."""
    declared = declared_language(series_labels)
    return LANGUAGES[likely_language(decoded.raw, decoded.strings, *MARKS)] if declared is None else declared
