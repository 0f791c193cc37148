"""Applies :mod:`ingest.profiles.cpu_estimate` to tables of costs. Each service keeps its measured total."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from ingest.profiles.cost_filter import CostFilter, CostView
from ingest.profiles.cpu_estimate import BETWEEN_SAMPLES, NOT_SAMPLED, SURPLUS, SampledTime
from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME
from ingest.profiles.labels.selector import none_of
from ingest.profiles.libraries import UNKNOWN
from ingest.querier.types import Selection
from ingest.storage.parts.costs import KEYS, SCHEMA, VALUES, Costs, added, narrowed
from phlareweb.common.profiles.call_types import CPU_SURPLUS

_compute: Any = pc


def estimated_costs(read: Callable[[Selection, CostFilter], Costs], sel: Selection, choice: CostFilter) -> Costs:
    """Return the costs of a selection of ``CPU_TIME``. ``read`` returns stored costs, and should cache them."""
    of_surplus, libraries = replace(sel, profile_type=CPU_SURPLUS), CostFilter(CostView.LIBRARIES)
    stackless = read(sel, CostFilter(CostView.CALLS, UNKNOWN, NOT_SAMPLED))
    between, unseen = (
        _by_service(stackless.filter(_compute.equal(stackless["caller"], caller))) for caller in (BETWEEN_SAMPLES, "")
    )
    doubled_surplus = _by_service(read(of_surplus, libraries))  # the stack `SURPLUS` repeats the others
    totals = _by_service(read(sel, libraries))
    times = {
        service: SampledTime(
            total - between[service] - unseen[service], doubled_surplus[service] // 2, between[service]
        )
        for service, total in totals.items()
    }
    times = {service: time for service, time in times.items() if time.needs_estimate}
    if not times:
        return read(sel, choice)
    markers = table_of([row for service, time in times.items() for row in _marker_rows(service, time)], choice)
    unscaled = table_of([(service, UNKNOWN, NOT_SAMPLED, "", *[unseen[service]] * 3) for service in times], choice)
    if choice.view is CostView.FUNCTIONS:  # this list has no services, so they share one factor, as in a flame graph
        factors = {"": SampledTime(*map(sum, zip(*times.values(), strict=True))).factor}
        stored = [read(leaving_out(part, totals.keys() - times.keys()), choice) for part in (sel, of_surplus)]
        others = read(leaving_out(sel, times), choice)
    else:
        factors = {service: time.factor for service, time in times.items()}
        is_estimated = _compute.field("service").isin(list(times))
        stored = [read(part, choice).filter(is_estimated) for part in (sel, of_surplus)]
        others = read(sel, choice).filter(~is_estimated)
    weights = added([*stored, _scaled(markers, -1), _scaled(unscaled, -1)])
    estimates = _scaled(weights, np.array([factors[service] for service in weights["service"].to_pylist()]))
    # The inner calls of a recursion have self time, but no total.
    return added([estimates, unscaled, others]).filter((_compute.field("total") > 0) | (_compute.field("self") > 0))


def leaving_out(sel: Selection, services: Collection[str]) -> Selection:
    return replace(sel, matchers=(*sel.matchers, *none_of(LABEL_PRIVATE_SERVICE_NAME, services)))


def _by_service(table: Costs) -> Counter[str]:
    totals: Counter[str] = Counter()
    for service, value in zip(table["service"].to_pylist(), table["self"].to_pylist(), strict=True):
        totals[service] += value
    return totals


def _marker_rows(service: str, time: SampledTime) -> Iterator[tuple[str | int, ...]]:
    """Yield the rows that the stored tables have for the stacks that the estimate removes."""
    yield service, UNKNOWN, SURPLUS, "", time.surplus, time.surplus, time.surplus
    yield service, UNKNOWN, BETWEEN_SAMPLES, "", 0, time.between, time.between
    yield service, UNKNOWN, NOT_SAMPLED, BETWEEN_SAMPLES, time.between, time.between, 0


def table_of(rows: list[tuple[str | int, ...]], choice: CostFilter) -> Costs:
    """Return the view ``choice`` of some rows, which have the columns of ``SCHEMA``. There must be a row."""
    return narrowed(pa.table(list(map(list, zip(*rows, strict=True))), schema=SCHEMA), choice)


def _scaled(table: Costs, factors: Any) -> Costs:
    values = (np.rint(table[name].to_numpy() * factors).astype(np.int64) for name in VALUES)
    return pa.table([*(table[name] for name in KEYS), *values], schema=SCHEMA)
