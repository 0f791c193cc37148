"""Without a deploy, the pages compare a range with the time before, with the day before, and a host with the others."""

import json
import re
from dataclasses import replace
from html import unescape
from statistics import fmean
from urllib.parse import parse_qsl, urlsplit

import msgspec
import pytest

from ingest.api.mcp.arguments import Caller
from ingest.api.mcp.endpoints import EndpointLines, read_endpoint_lines
from ingest.profiles.tenant import DEFAULT_TENANT
from phlareweb.common.text.service_lines import endpoint_lines, line_table_lines
from phlareweb.common.text.units import parse_stored_duration
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.traffic import Traffic
from tests.support.model.in_process import in_process
from tests.support.singletons import override
from tests.support.site.call_requests import START_MS, push
from tests.support.site.fakes import FixedInbox
from tests.support.site.page_text import figures, html_of, open_row, text_of

pytestmark = pytest.mark.django_db

DAY_S, HOST = 86_400, "<i>web-2"
LOAD, PAY = Work("load", 10, 5, 20), Work("pay", 20, 1, 60, library="recv")
USUAL = View("POST /order", 1, (LOAD, PAY))
SLOW = replace(USUAL, work=(LOAD, replace(PAY, wait_ms=500)))
ORDER = {"service": "shop", "route": "/order", "method": "POST"}


def milliseconds(text):
    return 1000 * parse_stored_duration(text.replace(" ", ""))


def test_a_slow_host_is_named_and_each_baseline_leads_to_the_line_that_waits(tmp_path):
    traffic, today = Traffic(start_ms=START_MS), DAY_S + 300

    def run(start_s, view, host):
        return serve(traffic, (start_s, start_s + 300), [view], host=host, version="1")[USUAL.name]

    yesterday = run(300, replace(USUAL, work=(LOAD,)), "web-1")
    before = run(DAY_S, USUAL, "web-1") + run(DAY_S, USUAL, HOST)
    others, slow = run(today, USUAL, "web-1"), run(today, SLOW, HOST)
    traffic.run((today + 310, today + 340), [], version="1")
    with in_process(tmp_path, START_MS + 1000 * (today + 600)) as deployment, override(inbox=FixedInbox()):
        push(deployment, traffic.profiles)

        def page(path, start_s=today, **parameters):
            times = {"from": START_MS + 1000 * start_s, "until": START_MS + 1000 * (start_s + 300)}
            html = html_of(deployment.get(path, {**times, **parameters}))
            assert HOST not in html
            return html

        times = {"from": START_MS + 1000 * today, "until": START_MS + 1000 * (today + 300)}

        def api(resource, **parameters):
            return json.loads(deployment.get(f"/api/v1/{resource}", {**times, "service": "shop", **parameters}))

        def terminal_and_mcp(parameters, **overrides):
            query, baseline = parameters.get("query", "{}"), parameters["baseline"]
            yield "\n".join(line_table_lines(api("lines", query=query, baseline=baseline, endpoint="/order")))
            arguments = {"service": f"shop{query}", "base": baseline[1:], **{name: str(times[name]) for name in times}}
            caller = Caller((DEFAULT_TENANT,), False, "", deployment.now_ns())
            yield "\n".join(read_endpoint_lines(caller, msgspec.convert(arguments | overrides, EndpointLines)).lines)

        assert 'id="outlier"' not in page("/endpoint", DAY_S, **ORDER)
        html = page("/endpoint", **ORDER)
        means = re.search(f"The host {HOST} is slower: its calls last (.+?), and all others (.+?)\\. ", text_of(html))
        assert list(map(milliseconds, means.groups())) == pytest.approx([fmean(slow) / 1e6, fmean(others) / 1e6], 0.01)
        link = dict(parse_qsl(urlsplit(unescape(re.search(r'href="([^"]+)">Compare it with', html)[1])).query))
        cases = (
            ({**ORDER, "baseline": "@before"}, others + slow, before, "before"),
            ({**ORDER, "baseline": "@yesterday"}, others + slow, yesterday, "yesterday"),
            (link, slow, others, "in others"),
        )
        for parameters, durations, baseline, title in cases:
            html = page("/endpoint", **parameters)
            assert milliseconds(figures(html)["mean"]) == pytest.approx(fmean(durations) / 1e6, 0.01)
            earlier = re.search(f"Mean .+? ms (.+?) {title}", text_of(html))[1]
            assert milliseconds(earlier) == pytest.approx(fmean(baseline) / 1e6, 0.01)
            assert "views.py:20" in open_row(html)
            shown = figures(html)
            for text in terminal_and_mcp(parameters):
                assert f"POST /order: calls {shown['calls']}" in text
                assert f"mean {shown['mean']} (was {earlier}), p95 {shown['p95']}" in text
                value, before_value = re.search(r'line-value">(.+?)<.*?line-before">(.+?)<', html, re.DOTALL).groups()
                assert f"{value} (was {before_value}) pay (views.py:20): waiting" in text
        _, of_hosts = terminal_and_mcp(link, base="host=web-1")
        assert f"mean {shown['mean']} (was {earlier})" in of_hosts
        assert "worse" in page("/service", service="shop", query=link["query"], baseline="@others", verdicts=1)
        assert "This baseline is not available" in page("/endpoint", **ORDER, baseline="@others")
        [_, endpoint] = endpoint_lines(api("endpoints", baseline="before"))
        assert endpoint.startswith(f"POST /order: calls {len(others + slow)} (was {len(before)}), mean ")
        whole = {"baseline": "before", "from": START_MS + 1000 * DAY_S}
        for lines in (endpoint_lines(api("endpoints", **whole)), line_table_lines(api("lines", **whole))):
            assert re.search("no such calls in the time before. Start the range .* --from", list(lines)[1])
        down = {"baseline": "before", "from": times["until"] + 1, "until": times["until"] + 300_000}
        assert "1 has no calls in this range, but the time before has" in api("endpoints", **down)["baseline_warning"]
        assert api("lines")["outlier"]["value"] == HOST
