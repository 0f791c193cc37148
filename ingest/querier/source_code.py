"""Finds the source code for the profiles of a query."""

from collections.abc import Sequence
from dataclasses import replace

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.repositories import REPOSITORY_LABELS, RepositoryRule, repository_of
from ingest.querier.types import TimeSeries
from phlareweb.common.profiles.source_links import Repository


def labels_to_query(rules: Sequence[RepositoryRule]) -> tuple[str, ...]:
    """Return the labels needed to locate source code, including the labels that the repository rules match on."""
    of_rules = {matcher.name for rule in rules for matcher in rule.matchers}
    return tuple(sorted({LABEL_SERVICE_NAME, *REPOSITORY_LABELS, *of_rules}))


def repository_of_series(series: Sequence[TimeSeries], rules: Sequence[RepositoryRule]) -> Repository | None:
    """Return the repository that all series share, at the most recently profiled revision.

    Returns None if the series have different repositories or any series has no repository, because a function's
    repository would then be ambiguous.
    """
    by_time = sorted(series, key=lambda line: max(line.timestamps_ms, default=0))
    found = [repository_of(line.labels, rules) for line in by_time]
    repositories = {None if repository is None else replace(repository, revision="") for repository in found}
    return found[-1] if len(repositories) == 1 else None


def values_by_recency(series: Sequence[TimeSeries], label: str) -> list[str]:
    """Return the distinct values of a label, most recently profiled first. The empty value is included."""
    by_time = sorted(series, key=lambda line: max(line.timestamps_ms, default=0), reverse=True)
    return list(dict.fromkeys(label_value(line.labels, label) for line in by_time))
