"""Pyroscope's HTTP API for reading, as Profiles Drilldown, older pages and scripts call it."""

from dataclasses import replace

import pytest
from django.http import HttpResponse

from ingest.profiles.exports.timeline import snapped, step_seconds, timeline
from ingest.querier.types import MissingSource, SourceReport
from tests.support.profiles.pprof import STACKS, pprof
from tests.support.site.api_site import Site

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
HEAP = "memory:inuse_objects:count:space:bytes"
HOUR_MS = 3_600_000


@pytest.fixture
def filled(site: Site) -> Site:
    time_ms = site.now_ms - HOUR_MS // 2
    for service, factor in (("web", 1), ("cart", 10)):
        stacks = {stack: value * factor for stack, value in STACKS.items()}
        body = pprof(stacks, time_ns=time_ms * 1_000_000)
        site.client.post(f"/api/v1/profiles?service_name={service}", body, content_type="application/x")
    return site


def render(site: Site, name: str = "render", **parameters: object) -> HttpResponse:
    return site.client.get(f"/pyroscope/{name}", parameters)


def range_of(site: Site) -> dict[str, int]:
    return {"from": site.now_ms - HOUR_MS, "until": site.now_ms}


def test_a_flame_graph_comes_with_its_timeline(filled: Site) -> None:
    response = render(filled, query=CPU + '{service_name="web"}', **range_of(filled))
    assert response.status_code == 200, response.content
    assert response["Content-Type"] == "application/json"
    document = response.json()
    assert document["version"] == 1
    assert document["flamebearer"] == {
        "names": ["total", "a", "b", "c", "e", "d"],
        "levels": [[0, 4, 0, 0], [0, 4, 0, 1], [0, 1, 0, 2, 0, 3, 2, 3], [0, 1, 1, 4, 2, 1, 1, 5]],
        "numTicks": 4,
        "maxSelf": 2,
    }
    assert document["metadata"] == {
        "format": "single", "spyName": "", "sampleRate": 1_000_000_000, "units": "samples", "name": "cpu"
    }  # fmt: skip
    drawn = document["timeline"]
    assert (drawn["durationDelta"], drawn["watermarks"], len(drawn["samples"])) == (15, None, 240)
    assert sum(drawn["samples"]) == 4
    assert (document["groups"], document["heatmap"]) == (None, None)
    assert response["Phlare-Complete"] == "true"


def test_a_timeline_by_label_has_a_line_for_each_value(filled: Site) -> None:
    document = render(filled, query=CPU + "{}", groupBy=["service_name", "region"], **range_of(filled)).json()
    assert {name: sum(line["samples"]) for name, line in document["groups"].items()} == {"web": 4, "cart": 40}
    assert sum(document["timeline"]["samples"]) == 0
    assert filled.querier.queries[-1][2:] == (15_000, ("service_name",), 501, False)


def test_series_without_the_label_are_grouped_under_an_asterisk(filled: Site) -> None:
    document = render(filled, query=CPU + "{}", groupBy="region", **range_of(filled)).json()
    assert {name: sum(line["samples"]) for name, line in document["groups"].items()} == {"*": 44}
    assert sum(document["timeline"]["samples"]) == 44


@pytest.mark.parametrize(
    ("parameters", "average"), [({"aggregation": "avg"}, True), ({"aggregation": "sum"}, False), ({}, False)]
)
def test_the_default_aggregation_is_the_sum(filled: Site, parameters: dict, average: bool) -> None:
    render(filled, query=CPU + "{}", **parameters, **range_of(filled))
    assert filled.querier.queries[-1][-1] is average


def test_an_incomplete_result_is_an_error(filled: Site) -> None:
    filled.querier.sources = SourceReport(("a", "b"), (MissingSource("b", "timeout"),), complete=False)
    sides = {"leftQuery": CPU + "{}", "rightQuery": CPU + "{}"}
    for name, parameters in {
        "render": {"query": CPU + "{}"},
        "render-diff": sides,
        "label-values": {"label": "a"},
    }.items():
        response = render(filled, name, **parameters, **range_of(filled))
        assert (response.status_code, "b (timeout)" in response.json()["message"]) == (503, True), name


def test_no_data_gives_a_document_without_names(filled: Site) -> None:
    document = render(filled, query=CPU + '{service_name="nobody"}', **range_of(filled)).json()
    assert document["flamebearer"] == {"names": None, "levels": [], "numTicks": 0, "maxSelf": 0}
    assert set(document["timeline"]["samples"]) == {0}


def test_start_and_end_default_to_now(filled: Site) -> None:
    assert render(filled, query=CPU + "{}").status_code == 200
    selection = filled.querier.queries[0][1]
    assert selection.start_ms == pytest.approx(selection.end_ms, abs=1000)
    assert selection.end_ms == pytest.approx(filled.now_ms, abs=60_000)


@pytest.mark.parametrize(
    ("parameters", "nodes"),
    [
        ({}, 0), ({"max-nodes": "16384"}, 16384), ({"maxNodes": "7", "max-nodes": "9"}, 7), ({"maxNodes": ""}, 0),
        ({"maxNodes": "0", "max-nodes": "9"}, 9), ({"maxNodes": "-3"}, -3),
    ],
)  # fmt: skip
def test_the_node_limit_is_used_if_it_is_a_number(filled: Site, parameters: dict, nodes: int) -> None:
    render(filled, query=CPU + "{}", **parameters, **range_of(filled))
    assert filled.querier.queries[0][2] == nodes


@pytest.mark.parametrize("times", [("seconds", 1000), ("milliseconds", 1), ("nanoseconds", 1_000_000)])
def test_the_unit_of_a_time_is_inferred_from_its_digits(filled: Site, times: tuple[str, int]) -> None:
    unit, scale = times
    start, end = filled.now_ms - HOUR_MS, filled.now_ms
    text = {"seconds": (start // scale, end // scale)}.get(unit, (start * scale, end * scale))
    document = render(filled, query=CPU + "{}", **{"from": text[0], "until": text[1]}).json()
    assert document["flamebearer"]["numTicks"] == 44


@pytest.mark.parametrize(
    "parameters",
    [
        {}, {"query": ""}, {"query": "{"}, {"query": '{service_name="web"}'}, {"query": "process_cpu{}"},
        {"query": CPU + "{}", "from": "0"}, {"query": CPU + "{}", "until": "0"},
    ],
    ids=["no query", "empty", "unreadable", "no type", "a name is no type", "from 0", "until 0"],
)  # fmt: skip
def test_an_invalid_query_is_rejected_in_json(filled: Site, parameters: dict) -> None:
    response = render(filled, **parameters)
    assert response.status_code == 400
    assert response.json()["code"] == "invalid_argument"


def test_the_type_may_be_inside_the_braces(filled: Site) -> None:
    document = render(filled, query=f'{{__name__="{CPU}", service_name="web"}}', **range_of(filled)).json()
    assert document["flamebearer"]["numTicks"] == 4


def test_a_call_graph_is_text_for_graphviz(filled: Site) -> None:
    response = render(filled, query=CPU + '{service_name="web"}', format="dot", **range_of(filled))
    assert response["Content-Type"] == "text/plain; charset=utf-8"
    assert response.content.startswith(b"digraph profile {")
    assert filled.querier.queries[-1][2] == 512
    render(filled, query=CPU + "{}", format="dot", maxNodes=900, **range_of(filled))
    assert filled.querier.queries[-1][2] == 900


def test_an_empty_call_graph_is_empty_text(filled: Site) -> None:
    response = render(filled, query=HEAP + "{}", format="dot", **range_of(filled))
    assert (response.status_code, response.content) == (200, b"")


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("format", "html"),
        ("aggregation", "max"),
        *(("maxNodes", n) for n in ("many", "9" * 30, "1.5", "\u0663", "+-3")),
    ],
)
def test_a_value_that_cannot_be_read_is_replaced_by_its_default(filled: Site, name: str, value: str) -> None:
    response = render(filled, query=CPU + "{}", **{name: value}, **range_of(filled))
    assert (response.status_code, response["Phlare-Ignored"]) == (200, name)
    assert response.json() == render(filled, query=CPU + "{}", **range_of(filled)).json()


def sides(site: Site, left: str = CPU, right: str = CPU) -> dict[str, object]:
    parameters: dict[str, object] = {}
    for side, kind, service in (("left", left, "web"), ("right", right, "cart")):
        parameters[f"{side}Query"] = f'{kind}{{service_name="{service}"}}'
        parameters[f"{side}From"] = site.now_ms - HOUR_MS
        parameters[f"{side}Until"] = site.now_ms
    return parameters


def test_render_diff_returns_both_sides_in_one_double_flamebearer(filled: Site) -> None:
    document = render(filled, "render-diff", **sides(filled), **{"max-nodes": 16384}).json()
    assert document["metadata"]["format"] == "double"
    assert (document["leftTicks"], document["rightTicks"], document["flamebearer"]["numTicks"]) == (4, 40, 44)
    assert document["flamebearer"]["levels"][1] == [0, 4, 0, 0, 40, 0, 1]
    assert document["timeline"] is None
    assert filled.querier.queries[-1][2] == 16384


def test_render_diff_rejects_different_profile_types(filled: Site) -> None:
    response = render(filled, "render-diff", **sides(filled, right=HEAP))
    assert response.status_code == 400
    assert "the same profile type" in response.json()["message"]


@pytest.mark.parametrize("wrong", [{"leftQuery": ""}, {"rightQuery": "{}"}, {"leftFrom": "0"}, {"rightUntil": "0"}])
def test_a_missing_side_is_rejected(filled: Site, wrong: dict) -> None:
    assert render(filled, "render-diff", **(sides(filled) | wrong)).status_code == 400


@pytest.mark.parametrize(("label", "values"), [("service_name", ["cart", "web"]), ("__name__", [CPU]), ("nothing", [])])
def test_the_values_of_any_label_are_a_list(filled: Site, label: str, values: list[str]) -> None:
    assert render(filled, "label-values", label=label).json() == values


def test_values_come_from_the_selected_series(filled: Site) -> None:
    assert render(filled, "label-values", label="service_name", query='{service_name=~"w.*"}').json() == ["web"]


@pytest.mark.parametrize("parameters", [{}, {"label": ""}, {"label": "x", "query": "{"}])
def test_a_missing_label_name_is_rejected(filled: Site, parameters: dict) -> None:
    assert render(filled, "label-values", **parameters).status_code == 400


@pytest.mark.parametrize("name", ["render", "render-diff", "label-values"])
def test_post_is_405(site: Site, name: str) -> None:
    assert site.client.post(f"/pyroscope/{name}").status_code == 405


@pytest.mark.parametrize(
    ("hours", "step"),
    [
        (0, 15),
        (1, 15),
        (6, 15),
        (7.2, 15),
        (24, 60),
        (7 * 24, 300),
        (30 * 24, 1800),
        (24 * 366, 21_600),
        (1e6, 86_400 * 30),
    ],
)
def test_the_step_is_chosen_from_a_fixed_list(hours: float, step: int) -> None:
    assert step_seconds(0, round(hours * HOUR_MS)) == step


def test_points_fall_into_steps_and_others_are_left_out() -> None:
    document = timeline([1_000, 20_000, 29_999, 30_000, 61_000, 75_000], [1.9, 2, 3, 4, 5, 6], 16_000, 61_000, 15)
    assert document == {"startTime": 15, "samples": [5, 4, 0], "durationDelta": 15, "watermarks": None}
    assert timeline([], [], 20_000, 20_000, 15)["samples"] == []
    assert snapped(29_999, 15) == 15_000


@pytest.mark.parametrize("sums", [False, True])
def test_gauges_are_summed_if_the_installation_is_configured_to(filled: Site, settings, sums: bool) -> None:
    settings.INGEST = replace(settings.INGEST, pyroscope_sums=sums)
    render(filled, query=HEAP + "{}", **range_of(filled))
    times = {"start": filled.now_ms - HOUR_MS, "end": filled.now_ms}
    filled.query("SelectMergeStacktraces", {"profileTypeID": HEAP, "labelSelector": "{}", **times})
    assert [selection.is_gauge for _, selection, *_ in filled.querier.queries] == [not sums] * 3


def test_the_groups_of_a_timeline_add_up_although_some_are_left_out(
    filled: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ingest.api.rest.render._MAX_GROUPS", 1)
    document = render(filled, query=CPU + "{}", groupBy="service_name", **range_of(filled)).json()
    assert {name: sum(line["samples"]) for name, line in document["groups"].items()} == {
        "cart": 40,
        "[other series]": 4,
    }
