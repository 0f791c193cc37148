"""Chooses the labels that sums retain. A query that names any other label reads the profiles."""

from collections.abc import Callable, Collection
from typing import Final

from ingest.profiles.calls import CALL_LABELS
from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.stacks.columns import I64
from ingest.storage.parts.grouping import distinct, group_rows
from phlareweb.common.profiles.process_state import LABEL_WORKER_POOL

#: Even a label that the pages need is dropped if it would give the sums of one block more series than this.
MAX_SERIES: Final = 30_000
#: All other labels together may multiply the series by this factor. A constant label is free, and a pod's name is not.
_OTHERS_FACTOR: Final = 1.25
_ESSENTIAL: Final = (LABEL_PROFILE_TYPE, LABEL_PRIVATE_SERVICE_NAME, LABEL_SERVICE_NAME)


def retained_labels(names: Collection[str], codes_of: Callable[[str], I64], preferred: Collection[str]) -> set[str]:
    """Return a subset of ``names``. ``codes_of`` numbers the value that each series has for a label, from 0."""
    retained, wanted = set(_ESSENTIAL), {*preferred, *CALL_LABELS, LABEL_WORKER_POOL}
    columns = list(map(codes_of, _ESSENTIAL))
    members, group = group_rows(columns, len(columns[0]))
    ordered = sorted(set(names) - retained, key=lambda name: (len(distinct(codes_of(name))[0]), name))
    for is_wanted in (True, False):
        most = max(len(members), MAX_SERIES if is_wanted else min(MAX_SERIES, _OTHERS_FACTOR * len(members)))
        for name in (name for name in ordered if (name in wanted) == is_wanted):
            finer = group_rows((group, codes_of(name)), len(group))
            if len(finer[0]) <= most:
                members, group = finer
                retained.add(name)
    return retained
