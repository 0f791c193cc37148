"""An endpoint's lines with all that they call, and the handlers of requests without a route, in each view."""

import json
import re

import pytest

from ingest.api.mcp.arguments import Caller
from ingest.api.mcp.toolbox import Tools
from ingest.profiles.tenant import DEFAULT_TENANT
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.traffic import Traffic
from tests.support.model.in_process import in_process
from tests.support.singletons import override
from tests.support.site.call_requests import START_MS, push
from tests.support.site.fakes import FixedInbox
from tests.support.site.page_text import html_of, text_of

pytestmark = [pytest.mark.django_db, pytest.mark.slow]

TIMES = {"from": START_MS, "until": START_MS + 300_000}


def steps(caller: int) -> tuple[Work, ...]:
    """Ten small lines of a helper, which together take 40 ms."""
    return tuple(Work("render", 100 + line, cpu_ms=4, caller=caller) for line in range(10))


@pytest.fixture
def deployment(tmp_path):
    with in_process(tmp_path, START_MS + 600_000) as started, override(inbox=FixedInbox()):
        yield started


def tool_text(deployment):
    tools = Tools(Caller((DEFAULT_TENANT,), False, "", deployment.now_ns()), "")
    arguments = {"service": "shop", **{name: str(time) for name, time in TIMES.items()}}
    return tools.call("endpoint_lines", arguments)["content"][0]["text"]


def test_a_new_call_of_many_small_lines_is_the_first_inclusive_line(deployment):
    traffic = Traffic(start_ms=START_MS)
    # The new call has the number of the line that it has pushed down.
    releases = {"1": (Work("pay", 20, 1, 29, caller=5),), "2": (*steps(5), Work("pay", 20, 1, 29, caller=6))}
    for number, (version, work) in enumerate(releases.items()):
        serve(traffic, (150 * number, 150 * number + 150), [View("POST /order", 5, work)], version=version)
    push(deployment, traffic.profiles)

    document = json.loads(deployment.get("/api/v1/lines", {**TIMES, "service": "shop"}))

    found = [(line["line"], line["mean_ns"], line["baseline_ns"]) for line in document["inclusive_lines"]]
    assert found == [
        (5, pytest.approx(40e6, rel=0.1), None),
        (6, pytest.approx(30e6, rel=0.1), pytest.approx(30e6, rel=0.1)),
    ]
    assert document["handlers"] == []
    assert re.search(r"\(inclusive\):\n  [\d.]+ ms \(was –\) view \(views.py:5\)\n", tool_text(deployment))


def test_requests_without_a_route_are_divided_among_their_handlers(deployment):
    traffic = Traffic(start_ms=START_MS)
    views = [View("GET [no route]", 3, (Work(name, 7, 5, wait_ms),)) for name, wait_ms in (("<b>", 70), ("index", 20))]
    durations = serve(traffic, (0, 300), views, replay=True)["GET [no route]"]
    push(deployment, traffic.profiles)

    document = json.loads(deployment.get("/api/v1/lines", {**TIMES, "service": "shop"}))
    html = html_of(deployment.get("/endpoint", {**TIMES, "service": "shop", "route": "[no route]", "method": "GET"}))

    slow_share = sum(time for time in durations if time > 40e6) / sum(durations)
    first, second, *_ = document["handlers"]
    assert (first["function"], first["share"]) == ("<b>", pytest.approx(slow_share, abs=0.02))
    assert (second["function"], second["share"]) == ("index", pytest.approx(1 - slow_share, abs=0.02))
    assert f"<b> views.py {100 * first['share']:.1f} %" in text_of(html)
    assert f"{100 * first['share']:.1f} % <b> (views.py)" in tool_text(deployment)
