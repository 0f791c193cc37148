"""All forms in which calls are read agree with the ledger, and cover finished calls only."""

from dataclasses import replace
from statistics import fmean

import pytest

from ingest.insights.calls.cost_table import by_handler, summary_of
from ingest.insights.releases.detection import Releases
from ingest.insights.service_stats.call_costs import CallCosts
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.calls.rows import HandlerCost
from phlareweb.common.profiles.call_types import BACKLOG_CPU, CALLS, CPU_TIME, QUERIES
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.comparing.requests import serve
from tests.support.comparing.shop_releases import CART, FAILING, ORDER, STOCK, plus, released
from tests.support.comparing.traffic import Traffic
from tests.support.profiles.pprof_model import Profile, Sample

SECOND_NS = 10**9


def test_summaries_and_series_give_the_same_figures():
    traffic = Traffic()
    durations = serve(traffic, (0, 200), [plus(CART, FAILING), STOCK], pod="a")
    durations[CART.name] += serve(traffic, (50, 120), [CART], pod="b")[CART.name]
    reader, sel, cart = traffic.stored()[1], traffic.selection("{}", (-60, 300)), Handler("route", "/cart", "GET")

    summaries = reader.summaries(sel, list(Measure), by_handler=True).value
    [summary] = (summary for (group, _), summary in summaries.items() if group.handler == cart)
    from_series = summary_of(by_handler(reader.series(sel, 30_000, measures=list(Measure)).value.series)[cart])

    assert summary.calls == len(durations[CART.name])
    assert summary.mean(Measure.DURATION) == pytest.approx(fmean(durations[CART.name]))
    assert summary.mean(Measure.QUERIES) == 1
    assert from_series.to_json() == pytest.approx(summary.to_json())
    unknown = {name for name, mean in summary.to_json().items() if mean is None}
    assert unknown == {"outgoing_calls", "outgoing_ns", "queue_ns", "first_byte_ns"}


def add(traffic: Traffic, second: int, kind: ProfileType, function: str, value: int, **labels: str) -> None:
    sample = Sample(((function, "jobs.py", 1),), (value,), tuple(sorted({"task": "export", **labels}.items())))
    types, period = [(kind.sample_type, kind.sample_unit)], (kind.period_type, kind.period_unit)
    profile = Profile([sample], types, period, 0, (traffic.start_ms + 1000 * second) * 10**6, 10 * SECOND_NS)
    traffic.profiles.append(((("__name__", kind.name), ("service_name", "shop")), profile.encode()))


def test_running_calls_count_only_once_they_have_ended():
    """One call computes for 25 s and ends. A second call has spun for 60 s and still runs."""
    traffic = Traffic()
    for second in (0, 10):
        add(traffic, second, CPU_TIME, "compress", 10 * SECOND_NS, call_state="running")
    add(traffic, 20, CPU_TIME, "compress", 5 * SECOND_NS)
    add(traffic, 20, BACKLOG_CPU, "compress", 20 * SECOND_NS)
    add(traffic, 20, CALLS, "export", 1)
    add(traffic, 20, MEASURE_TABLE[Measure.DURATION].profile_type, "export", 25 * SECOND_NS)
    for second in range(30, 90, 10):
        add(traffic, second, CPU_TIME, "spin", 10 * SECOND_NS, call_state="running")
    (querier, reader), sel = traffic.stored(), traffic.selection('{service_name="shop"}', (-60, 300))

    [summary] = reader.summaries(sel, [Measure.CPU]).value.values()
    table = CallCosts(querier, reader, Releases(querier, None)).table(sel, "").value

    assert summary.mean(Measure.CPU) == table.rows[0].per_call.mean(Measure.CPU) == 25 * SECOND_NS
    assert reader.stacks(sel).value.node_self.sum() == 25 * SECOND_NS
    assert reader.stacks(replace(sel, profile_type=QUERIES)).value.node_self.sum() == 0
    assert (table.cpu_ns, table.notes) == (85 * SECOND_NS, ())


def test_a_route_that_only_fails_more_often_is_not_called_slower():
    traffic = released([plus(CART, FAILING), ORDER, STOCK], seconds=150)
    (querier, reader), sel = traffic.stored(), traffic.selection('{service_name="shop"}', (-60, 400))
    rows = CallCosts(querier, reader, Releases(querier, None)).table(sel, "version").value.rows
    [row] = (HandlerCost.from_json(row.to_json()) for row in rows if row.title == CART.name)
    assert row.change_text.endswith("(fails more often)")
