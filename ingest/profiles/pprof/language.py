"""Finds the language of a profile: named by the agent that sent it, else guessed from its strings.

The agents' names are Pyroscope's. What strings look like: file names end, and names begin, in a way of their language;
the one with the most such strings wins, so that a few foreign files decide nothing and neither does their order.
"""

from __future__ import annotations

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
    """A language whose profiles are told apart; of two equally likely the first here is taken."""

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

#: What file names of a language end in, and what its names begin with.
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
    """Return the marks in one, where each begins, and the number of the language of each."""
    flat = [(language, mark) for language, of_language in marks.items() for mark in of_language]
    offsets = np.array([0, *accumulate(len(mark) for _, mark in flat)], np.int64)
    texts = np.frombuffer(b"".join(mark for _, mark in flat), np.uint8).copy()
    return texts, offsets, np.array([LANGUAGES.index(language) for language, _ in flat], np.int64)


#: By number; the last one is unknown, so -1 is its number too.
LANGUAGES = tuple(Language)
#: What :func:`likely_language` looks for.
MARKS = (*_table(_SUFFIXES), *_table(_PREFIXES))


def declared_language(series_labels: Labels) -> Language | None:
    """Return the language that the agent says, None when it says none that is known."""
    return _OF_SPY.get(label_value(series_labels, LABEL_SPY))


def language_of(decoded: DecodedProfile, series_labels: Labels) -> Language:
    """Return the language of a checked profile."""
    told = declared_language(series_labels)
    return LANGUAGES[likely_language(decoded.raw, decoded.strings, *MARKS)] if told is None else told
