"""Groups series for a roll-up by service, profile type and the retained labels."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa

from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, label_value
from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.rollups import schema


@dataclass(frozen=True, slots=True, order=True)
class RollupGroup:
    """The labels shared by a group of series. A roll-up sums the series of each group."""

    service: str
    profile_type: str
    labels: Labels


def groups_of(series: Sequence[Labels], retained: Collection[str]) -> tuple[list[RollupGroup], I64]:
    """Return the sorted groups of series, and an int64 array with the group number of each series."""
    found = [
        RollupGroup(
            label_value(labels, LABEL_PRIVATE_SERVICE_NAME),
            label_value(labels, LABEL_PROFILE_TYPE),
            tuple(pair for pair in labels if pair[0] in retained),
        )
        for labels in series
    ]
    groups = sorted(set(found))
    numbers = {group: number for number, group in enumerate(groups)}
    return groups, np.array([numbers[group] for group in found], np.int64)


def sections_of(groups: Sequence[RollupGroup]) -> I64:
    """Return an int64 array with the section number of each of the sorted ``groups``.

    A *section* consists of the groups with the same service and profile type. Sections are numbered in ascending order.
    """
    sections = [(group.service, group.profile_type) for group in groups]
    return np.cumsum([at > 0 and one != sections[at - 1] for at, one in enumerate(sections)], dtype=np.int64)


def key_columns(groups: Sequence[RollupGroup]) -> tuple[Any, Any, Any]:
    """Return service, profile type and labels of the groups as Arrow arrays."""
    return (
        pa.array([group.service for group in groups], pa.string()),
        pa.array([group.profile_type for group in groups], pa.string()),
        pa.array([group.labels for group in groups], schema.LABELS),
    )
