"""Exemplars: single observations of a metric with extra labels, usually a trace id.

Each exemplar is stored as a hidden series with one sample, so storage, retention and lookup work as for any other
series.

Each exemplar therefore costs as much as a series, so the number of exemplars per minute is limited.
"""

from collections.abc import Sequence
from typing import Final

import msgspec

from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher
from ingest.profiles.stacks.columns import Labels

#: Metric name of exemplar series. Two more labels contain the original metric name and the exemplar's labels as JSON.
EXEMPLAR: Final = "__exemplar__"
_METRIC: Final = "__metric__"
_OWN: Final = "__own__"


def exemplar_labels(series: Labels, own: Labels) -> Labels:
    """Return the labels under which an exemplar of a series is stored."""
    given = {**dict(series), _OWN: msgspec.json.encode(dict(own)).decode()}
    given[_METRIC], given[METRIC_NAME_LABEL] = given[METRIC_NAME_LABEL], EXEMPLAR
    return tuple(sorted(given.items()))


def exemplar_of(labels: Labels) -> tuple[Labels, dict[str, str]]:
    """Reverse :func:`exemplar_labels`: return the series' labels and the exemplar's own labels."""
    given = dict(labels)
    own: dict[str, str] = msgspec.json.decode(given.pop(_OWN), type=dict[str, str])
    given[METRIC_NAME_LABEL] = given.pop(_METRIC)
    return tuple(sorted(given.items())), own


def of_exemplars(matchers: Sequence[Matcher]) -> list[Matcher]:
    """Convert matchers for series into matchers for the exemplars of those series."""
    moved = [
        Matcher(_METRIC, matcher.op, matcher.value) if matcher.name == METRIC_NAME_LABEL else matcher
        for matcher in matchers
    ]
    return [Matcher(METRIC_NAME_LABEL, "=", EXEMPLAR), *moved]
