"""Finds the release that each service runs at the end of a range."""

from collections.abc import Mapping, Sequence
from contextlib import suppress

from ingest.insights.releases.current import CurrentRelease, current_in, current_releases
from ingest.insights.service_stats.reader import ServiceReader, including
from ingest.querier.types import QueryRejectedError, Selection
from phlareweb.common.time_units import MS_PER_MINUTE


def read_current(
    reader: ServiceReader, sel: Selection, seen: Mapping[str, Mapping[str, Sequence[int]]], step_ms: int
) -> dict[str, CurrentRelease]:
    """Return each service's current release. ``seen`` has, by service and release, the ends of the steps with profiles.

    Services with several releases are read again as the findings read them: long steps cannot show which release runs
    now, and a short range cannot show that a release is a rollback.
    """
    current = {service: current_in(times, step_ms) for service, times in seen.items()}
    if changed := {service for service, times in seen.items() if len(times) > 1}:
        with suppress(QueryRejectedError):  # the tenant's limits allow only shorter ranges
            recent = reader.log.value(current_releases(reader.querier, including(sel, changed), reader.release_label))
            for service in changed & recent.keys():
                is_other = step_ms > MS_PER_MINUTE and recent[service].value != current[service].value
                if recent[service].rollback or is_other:
                    current[service] = recent[service]
    return current
