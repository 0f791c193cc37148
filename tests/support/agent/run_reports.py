"""The profiles with which the uploader reports a script's run."""

from __future__ import annotations

from collections.abc import Mapping

from phlareweb.agent import schemas
from phlareweb.agent.delivery.call_profiles import CallTotals
from phlareweb.agent.delivery.profiles import ProcessProfile, Stack


def finished_run(wall_ns: Mapping[Stack, int], unsampled_ns: int = 0) -> list[ProcessProfile]:
    """Return a run of ``job.py`` that has only waited."""
    labels, totals = (("task", "job.py"), schemas.RUN_KIND), CallTotals()
    totals.add(labels, [sum(wall_ns.values()) + unsampled_ns])
    backlog = {(stack, labels): [value, 0, 0, 0, 0, 0, 0] for stack, value in wall_ns.items()}
    profiles = totals.drain() | {schemas.CALL_BACKLOG: backlog}
    return [ProcessProfile(schema, 0, 1, samples) for schema, samples in profiles.items()]
