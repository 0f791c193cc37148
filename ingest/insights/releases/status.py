"""Determines whether a release was withdrawn, and whether the release is itself a rollback."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final, NamedTuple

from ingest.insights.releases.detection import Release
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from phlareweb.common.time_units import MS_PER_MINUTE

#: A release is withdrawn if other releases have sent profiles for this long after its last one, and for twice as long
#: as its longest pause.
_SILENT_MS: Final = 5 * MS_PER_MINUTE


class ReleaseStatus(NamedTuple):
    """Whether a release was withdrawn, and whether it is a rollback to an earlier release."""

    is_withdrawn: bool  #: it no longer runs, but another release does
    is_rollback: bool  #: it had already run before its predecessor


def release_status(querier: Querier, every: Selection, label: str, release: Release) -> ReleaseStatus:
    """Return the status of a release, based on all releases of its service in a time range.

    ``every`` is the selection that gives this time range. Raises QueryRejectedError and UnavailableError.
    """
    sel = replace(every, matchers=(Matcher(LABEL_SERVICE_NAME, "=", release.service_name),))
    return status_in(read_release_times(querier, sel, label).get(release.service_name, {}), release)


def read_release_times(querier: Querier, sel: Selection, label: str) -> dict[str, dict[str, Sequence[int]]]:
    """Return each service's input for :func:`status_in`. Raises QueryRejectedError and UnavailableError."""
    seen = defaultdict[str, dict[str, Sequence[int]]](dict)
    for line in whole(querier.select_series(sel, MS_PER_MINUTE, (LABEL_SERVICE_NAME, label), None, False)):
        seen[label_value(line.labels, LABEL_SERVICE_NAME)][label_value(line.labels, label)] = line.timestamps_ms
    return dict(seen)


def status_in(seen: Mapping[str, Sequence[int]], release: Release) -> ReleaseStatus:
    """Return the status of a release.

    ``seen`` maps each value of the release label to the times at which it has profiles, in ascending order.
    """
    own, before = seen.get(release.value, ()), seen.get(release.before, ())
    others_ms = max((times[-1] for value, times in seen.items() if value and value != release.value), default=0)
    if not own:
        return ReleaseStatus(others_ms > 0, False)
    pause_ms = max((later - at for at, later in pairwise(own) if at > release.first_seen_ms), default=0)
    is_rollback = bool(before) and own[0] < min(before[0], release.first_seen_ms)
    return ReleaseStatus(others_ms - own[-1] >= max(_SILENT_MS, 2 * pause_ms), is_rollback)
