"""Every view of profiles: either a function that reads its figures, or the reason why the ledger has none of them."""

from __future__ import annotations

import csv
import io
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

import pyarrow.parquet as pq

from ingest.api.proto import otlp_pb2
from phlareweb.common.profiles.call_types import CALLS, CPU_TIME, QUERIES
from phlareweb.common.profiles.process_state import RESIDENT
from tests.support.agreement.ledger import ENCODE, LIBRARY, Figure
from tests.support.agreement.probe import NUMBER, Probe, Reading, Rounded, find, rounded
from tests.support.findings.simulated_process import PAY
from tests.support.model.readers import stacks_of_graph, stacks_of_pprof
from tests.support.profiles.listings import stacks_of_tree
from tests.support.site.page_modules import in_node
from tests.support.site.page_text import figures, text_of

Readings = Iterator[Reading]
View = Callable[[Probe], Iterable[Reading]]

#: By name: ``/PATH``, ``tab NAME``, ``phlare COMMAND``, ``tool NAME`` or ``export FORMAT``.
VIEWS: dict[str, View] = {}
#: The views that show none of the ledger's figures, by the reason.
WITHOUT_FIGURES: Mapping[str, Sequence[str]] = {
    "It lists names, or places in the code.": (
        *("/api/v1/profile-types", "/api/v1/labels", "/api/v1/labels/<str:name>/values", "/api/v1/series"),
        *("/api/v1/functions", "/api/v1/occurrences", "/api/v1/binaries", "phlare types", "phlare where"),
    ),
    "It is about the server, its settings or the delivery of profiles.": (
        *("/api/v1/limits", "/api/v1/limits/labels", "/api/v1/tenant_limits", "/api/v1/queries/<uuid:query>"),
        *("/api/v1/inbox", "/api/v1/inbox/hours", "/api/v1/inbox/findings", "/api/v1/receivers", "tool why_no_data"),
        *("phlare doctor", "phlare limits", "phlare tail", "phlare tokens", "phlare debuginfo"),
        *(
            "/inbox",
            "/limits",
            "/ring",
            "/start",
            "/status",
            "/tokens",
            "/aside",
            "/accounts/login/",
            "/accounts/logout/",
            "/accounts/password/",
        ),
    ),
    "It sends or shows the user's own files and programs.": (
        "phlare run",
        "phlare show",
        "phlare attach",
        "phlare dump",
        "phlare push",
        "/upload",
    ),
    "It shows findings and alerts, which `tests/support/histories` generates.": (
        *("/api/v1/attention", "/api/v1/incidents", "/api/v1/checks", "/api/v1/alerts/groups", "/incidents", "/alerts"),
        *("tab checks", "phlare findings", "phlare checks", "tool what_is_wrong"),
    ),
    "The ledger has no statuses, outgoing calls or running calls.": (
        *("/api/v1/outcomes", "phlare outcomes", "tool call_outcomes", "tab dependencies", "/destinations"),
        *("/api/v1/running", "phlare running", "tool running_calls"),
    ),
    "It shows hours or days, which `tests/django/test_model.py` compares with its own model.": (
        *("/api/v1/history", "phlare history", "tool function_history"),
    ),
    "Its script draws responses of the API. `tests/browser/test_figure_consistency.py` reads the screen.": (
        *("/diff", "/graph"),
    ),
}
#: The views that are also read with a filter by region.
FILTERED = (
    *("/overview", "/service", "/endpoint", "tab queries", "tab releases", "tab deaths", "/libraries", "/report"),
    *("/api/v1/report", "/api/v1/calls", "/api/v1/flamegraph", "phlare top"),
)


def view(*names: str) -> Callable[[View], View]:
    def register(read: View) -> View:
        VIEWS.update(dict.fromkeys(names, read))
        return read

    return register


def _of_stacks(stacks: Mapping[tuple[str, ...], float]) -> Readings:
    yield Reading(Figure.SAMPLED_CPU, sum(stacks.values()) / 1e9)
    yield Reading(Figure.ENCODE_SELF, sum(ns for stack, ns in stacks.items() if stack[-1] == ENCODE) / 1e9)
    yield Reading(Figure.ENCODE_TOTAL, sum(ns for stack, ns in stacks.items() if ENCODE in stack) / 1e9)


def _of_function(whole_ns: float, self_ns: float, total_ns: float) -> Readings:
    yield Reading(Figure.SAMPLED_CPU, whole_ns / 1e9)
    yield Reading(Figure.ENCODE_SELF, self_ns / 1e9)
    yield Reading(Figure.ENCODE_TOTAL, total_ns / 1e9)


def _times(number: Rounded | None, factor: float | Rounded | None) -> Rounded | None:
    return None if number is None or factor is None else number.times(factor)


def _of_calls(probe: Probe, calls: Mapping[str, Any]) -> Readings:
    yield Reading(Figure.CALLS, calls["count"], probe.release)
    yield Reading(Figure.FAILED_SHARE, calls["failure_rate"], probe.release)
    yield Reading(Figure.QUERIES_PER_CALL, calls["queries"], probe.release)


def _of_call_cells(probe: Probe, html: str) -> Readings:
    """Read the first calls, failures and queries in a part of a page."""
    for name, figure in (
        ("calls", Figure.CALLS),
        ("failed", Figure.FAILED_SHARE),
        ("queries", Figure.QUERIES_PER_CALL),
    ):
        cell = re.search(rf'data-figure="{name}"[^>]*>(.*?)</(?:td|dd)>', html)
        yield Reading(figure, cell and find("#", text_of(cell[1])), probe.release)


def _of_call_lines(probe: Probe, text: str) -> Readings:
    yield Reading(Figure.RELEASE, text.split(",")[0].removeprefix(f"{probe.service} "))
    yield Reading(Figure.CALLS, find(": calls #", text), probe.release)
    yield Reading(Figure.FAILED_SHARE, find(", failed #", text), probe.release)
    yield Reading(Figure.QUERIES_PER_CALL, find(", queries #", text), probe.release)


def _of_service_figures(probe: Probe, shown: Mapping[str, str]) -> Readings:
    yield Reading(Figure.FAILED_SHARE, rounded(shown["failed"]), probe.release)
    yield Reading(Figure.CORES, rounded(shown["cores"]))
    if probe.is_server:
        yield Reading(Figure.CALLS_PER_SECOND, rounded(shown["rate"]))
    if probe.is_running:
        yield Reading(Figure.MEMORY, rounded(shown["memory"]))


# Pages


@view("/", "/overview")
def home(probe: Probe) -> Readings:
    page = probe.page("/overview")
    rows = dict(re.findall(r'<tr data-text="(\w+) ([\d.]+)"', page))
    yield Reading(Figure.SERVICES, " ".join(sorted(rows)))
    yield Reading(Figure.RELEASE, rows[probe.service])
    row = text_of(page.partition(f'<tr data-text="{probe.service} ')[2].partition("</tr>")[0])
    yield Reading(Figure.WITHDRAWN, "".join(re.findall(r"rolled back from (\d\.\d)", row)))
    yield from _of_service_figures(probe, figures(page, f"{probe.service} {rows[probe.service]}"))


@view("/service", "tab overview")
def service_page(probe: Probe) -> Readings:
    page = probe.page("/service", service=probe.service, tab="overview")
    if probe.is_server:
        yield from _of_service_figures(probe, figures(page))
        yield from _of_call_cells(probe, page.partition('data-text="POST /pay"')[2])
    else:
        yield Reading(Figure.CPU, rounded(figures(page)["total"]))
        yield Reading(Figure.CORES, rounded(figures(page)["cores"]))


@view("tab queries")
def queries_tab(probe: Probe) -> Readings:
    page = probe.page("/service", service=probe.service, tab="queries")
    yield Reading(Figure.QUERIES, find("# queries", text_of(page)), probe.release)
    yield Reading(Figure.QUERIES_PER_CALL, find('data-figure="queries"[^>]*>#', page), probe.release)


@view("tab releases")
def releases_tab(probe: Probe) -> Readings:
    table = probe.page("/service", service=probe.service, tab="releases").partition("Releases in this time range")[2]
    _, *later = reversed(re.findall(r"release=([\d.]+)", table.partition("</table>")[0]))
    yield Reading(Figure.RELEASES, " ".join(later))
    yield from _of_call_cells(probe, table.partition(f"release={probe.release}")[2])


@view("tab memory")
def memory_tab(probe: Probe) -> Readings:
    if probe.is_server:
        peak = find('data-figure="peak"[^>]*>#', probe.page("/service", service=probe.service, tab="memory"))
        yield Reading(Figure.PEAK_MEMORY, peak)


@view("tab runs")
def runs_tab(probe: Probe) -> Readings:
    if not probe.is_server:
        page = probe.page("/service", service=probe.service, tab="runs")
        yield Reading(Figure.CALLS, find('data-figure="runs"[^>]*>#', page))
        yield Reading(Figure.FAILURES, find(r"# failed", text_of(page)) or 0)


@view("tab deaths")
def deaths_tab(probe: Probe) -> Readings:
    page = probe.page("/service", service=probe.service, tab="deaths")
    yield Reading(Figure.DEATHS, find('data-figure="deaths"[^>]*>#', page) or 0)


@view("/endpoint")
def endpoint_page(probe: Probe) -> Readings:
    handler = dict(PAY) if probe.is_server else {"task": "job.py"}
    yield from _of_call_cells(probe, probe.page("/endpoint", service=probe.service, **handler))


@view("/libraries")
def libraries_page(probe: Probe) -> Readings:
    text = text_of(probe.page("/libraries", service=probe.service))
    yield Reading(Figure.CORES, find(f"{probe.service} takes # cores", text))
    if not probe.is_server:
        return
    for chosen, figure, row in (
        ({}, Figure.LIBRARY_SELF, "json Python #"),
        ({"library": LIBRARY}, Figure.LIBRARY_SELF, "its own code takes #"),
        ({"library": LIBRARY}, Figure.ENCODE_SELF, f"Used in .*?{ENCODE} # {NUMBER} {NUMBER} {probe.service}"),
        ({"by": "function"}, Figure.ENCODE_SELF, f"{ENCODE} json Python #"),
        ({"by": "function"}, Figure.ENCODE_TOTAL, f"{ENCODE} json Python {NUMBER} #"),
    ):
        text = text_of(probe.page("/libraries", service=probe.service, **chosen))
        first, last = re.findall(r"average from \S+ (\d\d):(\d\d) to \S+ (\d\d):(\d\d)", text)[0][1::2]
        yield Reading(figure, _times(find(row, text), 60 * ((int(last) - int(first)) % 60 or 60)))


@view("/report")
def report_page(probe: Probe) -> Readings:
    text = text_of(probe.page("/report", service=probe.service))
    yield Reading(Figure.CORES, find("Cores #", text))
    yield Reading(Figure.CPU, _times(find("Core hours #", text), 3600))
    yield Reading(Figure.CALLS_PER_SECOND, find(r"Cost of routes and tasks.*? (?:POST /pay|job\.py) #", text))
    if probe.is_server:
        yield Reading(Figure.MEMORY, find("Memory in use #", text))
    begun = re.findall(rf"{probe.service} (\d\.\d) (?:\w+ )?This release", text)
    yield Reading(Figure.RELEASES, " ".join(sorted(set(begun))))


@view("/explore")
def explore_legend(probe: Probe) -> Readings:
    """Run the page's own script on its response, with fewer groups than a server has."""
    response = probe.api("timeline", **probe.cpu, group_by="version", limit=1)
    for row in in_node("charts/chart_scale", "m.summary(m.layOut(m.linesOf(data)).values)", response):
        yield Reading(Figure.SAMPLED_CPU, row["sum"] / row["share"] / 1e9)


@view("/report/diff")
def comparison_page(probe: Probe) -> Readings:
    yield Reading(
        Figure.SAMPLED_CPU,
        find(r"What was compared .*? B, after .*? UTC \d+ #", text_of(probe.page("/report/diff", **probe.sides))),
    )


# The API


@view("/api/v1/overview")
def overview(probe: Probe) -> Readings:
    document = probe.api("overview")
    services = {service["name"]: service for service in document["services"]}
    own = services[probe.service]
    yield Reading(Figure.SERVICES, " ".join(sorted(services)))
    yield Reading(Figure.CORES, own["cores"]["now"])
    yield Reading(Figure.WITHDRAWN, own["rollback"]["withdrawn"] if own["rollback"] else "")
    yield Reading(
        Figure.CPU, sum(filter(None, own["cores_by_step"])) * (probe.times.until_ms - probe.times.from_ms) / 24_000
    )
    yield Reading(Figure.MEMORY, own["memory"]["now"])
    yield Reading(Figure.RELEASE, own["release"])


@view("/api/v1/report")
def report(probe: Probe) -> Readings:
    document = probe.api("report", service=probe.service, format="json")
    yield Reading(Figure.CORES, document["cores"])
    yield Reading(Figure.CPU, document["cores"] * (document["until_ms"] - document["from_ms"]) / 1000)
    yield Reading(
        Figure.RELEASES, " ".join(sorted(filter(None, (change["release"] for change in document["changes"]))))
    )


@view("/api/v1/report/diff")
def comparison_file(probe: Probe) -> Readings:
    markdown = probe.get("/api/v1/report/diff", **probe.sides, format="markdown").decode()
    yield Reading(Figure.SAMPLED_CPU, find(r"B, after.*\| # \|\n", markdown))


@view("/api/v1/costs")
def costs(probe: Probe) -> Readings:
    listed, functions, own = (
        probe.api("costs", service=probe.service, **chosen) for chosen in ({}, {"by": "function"}, {"library": LIBRARY})
    )
    seconds = (listed["until_ms"] - listed["from_ms"]) / 1000
    yield Reading(Figure.CORES, listed["cores"])
    yield Reading(Figure.CPU, sum(row["self_cores"] for row in listed["libraries"]) * seconds)
    if probe.is_server:
        # Among all services, each one still has its own period.
        [row] = (row for row in probe.api("costs", library=LIBRARY)["services"] if row["service"] == probe.service)
        yield Reading(Figure.LIBRARY_SELF, row["self_cores"] * seconds)
        for library in (*(row for row in listed["libraries"] if row["library"] == LIBRARY), own["chosen"]):
            yield Reading(Figure.LIBRARY_SELF, library["self_cores"] * seconds)
        for document in (functions, own):
            [row] = (row for row in document["functions"] if row["function"] == ENCODE)
            yield Reading(Figure.ENCODE_SELF, row["self_cores"] * seconds)
            yield Reading(Figure.ENCODE_TOTAL, row["total_cores"] * seconds)


@view("/api/v1/flamegraph")
def flame_graph(probe: Probe) -> Readings:
    yield from _of_stacks(stacks_of_graph(probe.api("flamegraph", **probe.cpu)))
    if probe.is_server:
        yield Reading(Figure.MEMORY, probe.api("flamegraph", query=RESIDENT.id + probe.selector)["total"])


@view("/api/v1/profile")
def merged_profile(probe: Probe) -> Readings:
    return _of_stacks(stacks_of_pprof(probe.get("/api/v1/profile", **probe.cpu)))


@view("/api/v1/top")
def top(probe: Probe) -> Readings:
    document = probe.api("top", **probe.cpu)
    row = next((row for row in document["functions"] if row["name"] == ENCODE), {"self": 0, "total": 0})
    return _of_function(document["total"], row["self"], row["total"])


@view("/api/v1/function")
def function(probe: Probe) -> Readings:
    document = probe.api("function", **probe.cpu, function=ENCODE)
    return _of_function(document["whole"], document["self_value"], document["total_value"])


@view("/api/v1/timeline")
def timeline(probe: Probe) -> Readings:
    for step in ("1m", "7s"):
        [line] = probe.api("timeline", **probe.cpu, step=step)["series"]
        yield Reading(Figure.SAMPLED_CPU, sum(line["values"]) / 1e9)
    for label, limit in (("host", 1), ("version", 1), ("version", 100)):
        document = probe.api("timeline", **probe.cpu, group_by=label, limit=limit)
        groups = [*document["series"], *filter(None, [document.get("rest")])]
        yield Reading(Figure.SAMPLED_CPU, sum(value for line in groups for value in line["values"]) / 1e9)
        yield Reading(Figure.SAMPLED_CPU, document["total"] / 1e9)
    # Explore lists the services from this request.
    lines = probe.api("timeline", profile_type=CPU_TIME.id, group_by="service_name")["series"]
    totals = {line["labels"]["service_name"]: line["total"] for line in lines}
    yield Reading(Figure.SERVICES, " ".join(sorted(totals)))
    yield Reading(Figure.SAMPLED_CPU, totals[probe.service] / 1e9)
    if probe.is_server:
        yield Reading(Figure.MEMORY, probe.api("timeline", query=RESIDENT.id + probe.selector)["total"])
        by_host = probe.api("timeline", query=RESIDENT.id + probe.selector, group_by="host", limit=1)
        groups = [*by_host["series"], *filter(None, [by_host.get("rest")])]
        yield Reading(Figure.MEMORY, sum(line["contribution"] for line in groups))


@view("/api/v1/heatmap")
def heatmap(probe: Probe) -> Readings:
    slots = probe.api("heatmap", **probe.cpu, step="1m")["slots"]
    yield Reading(Figure.CPU_PROFILES, sum(sum(slot["counts"]) for slot in slots))


@view("/api/v1/diff")
def diff(probe: Probe) -> Readings:
    yield Reading(Figure.SAMPLED_CPU, probe.api("diff", **probe.sides)["right_total"] / 1e9)


@view("/api/v1/diff/top")
def diff_table(probe: Probe) -> Readings:
    document = probe.api("diff/top", **probe.sides)
    row = next((row for row in document["functions"] if row["name"] == ENCODE), {"right_self": 0, "right_total": 0})
    return _of_function(document["right_total"], row["right_self"], row["right_total"])


@view("/api/v1/compare")
def compare(probe: Probe) -> Readings:
    right = probe.api("compare", **probe.sides)["right"]
    yield Reading(Figure.SAMPLED_CPU, right["total"] / 1e9)
    yield Reading(Figure.CPU_PROFILES, right["profiles"])


@view("/api/v1/releases")
def releases(probe: Probe) -> Readings:
    listed = probe.api("releases", **probe.cpu)["releases"]
    yield Reading(Figure.DEPLOYMENTS, " ".join(release["value"] for release in listed))


@view("/api/v1/endpoints")
def endpoints(probe: Probe) -> Readings:
    document = probe.api("endpoints", service=probe.service)
    yield Reading(Figure.RELEASE, document["release"])
    yield from _of_calls(probe, document["endpoints"][0]["calls"])


@view("/api/v1/lines")
def lines(probe: Probe) -> Readings:
    document = probe.api("lines", service=probe.service)
    yield from _of_calls(probe, document["calls"])
    yield Reading(Figure.QUERIES_PER_CALL, sum(line["queries"] or 0 for line in document["lines"]), probe.release)


@view("/api/v1/calls")
def calls(probe: Probe) -> Readings:
    [handler] = probe.api("calls", **probe.cpu)["handlers"]
    yield Reading(Figure.CALLS, handler["per_call"]["calls"])
    yield Reading(Figure.FAILED_SHARE, handler["per_call"]["failure_rate"])
    yield Reading(Figure.QUERIES_PER_CALL, handler["per_call"]["queries"])
    yield Reading(Figure.CALLS_PER_SECOND, handler["per_second"])


@view("/api/v1/calls/denominator")
def denominator(probe: Probe) -> Readings:
    if probe.is_server:
        basis = probe.api("calls/denominator", **probe.cpu)
        counted = {"query": basis["query"], "from": basis["from_ms"], "until": basis["until_ms"]}
        yield Reading(Figure.CALLS, basis["calls"])
        yield Reading(Figure.SAMPLED_CPU, probe.api("top", **probe.cpu | counted)["total"] / 1e9)


@view("/api/v1/runs")
def runs(probe: Probe) -> Readings:
    if not probe.is_server:
        document = probe.api("runs", query=probe.selector)
        yield Reading(Figure.CALLS, document["count"])
        yield Reading(Figure.FAILURES, document["failed"])
        if probe.service != "nightly":  # one of its runs spans two ranges
            yield Reading(Figure.CPU, sum(run["cpu_ns"] for run in document["runs"]) / 1e9)
        yield Reading(Figure.CALL_QUERIES, sum(run["queries"] for run in document["runs"]))


@view("/api/v1/deaths")
def deaths(probe: Probe) -> Readings:
    yield Reading(Figure.DEATHS, probe.api("deaths", query=probe.selector)["count"])


# Exports


def _export(probe: Probe, file_format: str) -> bytes:
    return probe.get("/api/v1/export", **probe.cpu, format=file_format)


def _of_collapsed(text: str) -> Readings:
    rows = (line.rpartition(" ") for line in text.splitlines())
    return _of_stacks({tuple(stack.split(";")): int(value) for stack, _, value in rows})


@view("/api/v1/export", "export pprof")
def pprof_export(probe: Probe) -> Readings:
    return _of_stacks(stacks_of_pprof(_export(probe, "pprof")))


@view("export collapsed")
def collapsed_export(probe: Probe) -> Readings:
    return _of_collapsed(_export(probe, "collapsed").decode())


@view("export speedscope")
def speedscope_export(probe: Probe) -> Readings:
    document = json.loads(_export(probe, "speedscope"))
    [profile], names = document["profiles"], [frame["name"] for frame in document["shared"]["frames"]]
    stacks = (tuple(names[frame] for frame in sample) for sample in profile["samples"])
    return _of_stacks(dict(zip(stacks, profile["weights"], strict=True)))


@view("export csv")
def csv_export(probe: Probe) -> Readings:
    rows = {row["function"]: row for row in csv.DictReader(io.StringIO(_export(probe, "csv").decode("utf-8-sig")))}
    row = rows.get(ENCODE, {"self": 0, "total": 0})
    return _of_function(sum(int(row["self"]) for row in rows.values()), int(row["self"]), int(row["total"]))


@view("export parquet")
def parquet_export(probe: Probe) -> Readings:
    rows = pq.read_table(io.BytesIO(_export(probe, "parquet"))).to_pylist()
    return _of_stacks({tuple(row["stack"]): row["value"] for row in rows})


@view("export otlp")
def otlp_export(probe: Probe) -> Readings:
    [resource] = otlp_pb2.ExportProfilesServiceRequest.FromString(_export(probe, "otlp")).resource_profiles
    samples = (sample for scope in resource.scope_profiles for profile in scope.profiles for sample in profile.samples)
    yield Reading(Figure.SAMPLED_CPU, sum(sum(sample.values) for sample in samples) / 1e9)


@view("export svg")
def svg_export(probe: Probe) -> Readings:
    yield Reading(Figure.SAMPLED_CPU, find("UTC, #<", _export(probe, "svg").decode()))


@view("export dot")
def dot_export(probe: Probe) -> Readings:
    yield Reading(Figure.SAMPLED_CPU, find('functions?, #"', _export(probe, "dot").decode()))


@view("export html")
def html_export(probe: Probe) -> Readings:
    page = _export(probe, "html").decode()
    graph, _ = json.JSONDecoder().raw_decode(page, page.index('{"title"'))
    return _of_stacks(stacks_of_graph(graph | {"total": graph["levels"][0][1]}))


@view("export tree")
def tree_export(probe: Probe) -> Readings:
    return _of_stacks(stacks_of_tree(_export(probe, "tree")))


# Commands


@view("phlare query")
def query_command(probe: Probe) -> Readings:
    yield Reading(Figure.SAMPLED_CPU, find(r"#\s+100.0 %\s+total", probe.command("query", probe.selector)))


@view("phlare top")
def top_command(probe: Probe) -> Readings:
    text = probe.command("top", probe.selector)
    yield Reading(Figure.SAMPLED_CPU, find("# in ", text))
    if probe.is_server:
        yield Reading(Figure.ENCODE_SELF, find(rf"(?m)^\s*#.*  {ENCODE}$", text))
        yield Reading(Figure.ENCODE_TOTAL, find(rf"(?m)%\s+#\s+{NUMBER}  {ENCODE}$", text))


@view("phlare diff")
def diff_command(probe: Probe) -> Readings:
    yield Reading(Figure.SAMPLED_CPU, find("compared #", probe.command("diff", probe.selector, "--against", "{}")))


@view("phlare compare")
def compare_command(probe: Probe) -> Readings:
    sides = f"--base={probe.selector}", f'--head={{service_name="{probe.service}",version="{probe.release}"}}'
    document = json.loads(probe.command("compare", *sides, "--format=json"))
    yield Reading(Figure.SAMPLED_CPU, document["right"]["total"] / 1e9, probe.release)


@view("phlare export")
def export_command(probe: Probe) -> Readings:
    return _of_collapsed(probe.command("export", probe.selector, "--format=collapsed", "--output=-"))


@view("phlare endpoints")
def endpoints_command(probe: Probe) -> Readings:
    return _of_call_lines(probe, probe.command("endpoints", probe.service))


@view("phlare lines")
def lines_command(probe: Probe) -> Readings:
    return _of_call_lines(probe, probe.command("lines", probe.service))


@view("phlare runs")
def runs_command(probe: Probe) -> Readings:
    return _of_run_lines(probe, lambda: probe.command("runs", probe.service))


@view("phlare deaths")
def deaths_command(probe: Probe) -> Readings:
    yield Reading(Figure.DEATHS, find("# death", probe.command("deaths", probe.service)) or 0)


@view("phlare costs")
def costs_command(probe: Probe) -> Readings:
    document = json.loads(probe.command("costs", f"--service={probe.service}", "--json"))
    yield Reading(Figure.CORES, document["cores"])


@view("phlare report")
def report_command(probe: Probe) -> Readings:
    table = probe.command("report").partition("## What services take")[2]
    rows = {match[1]: match[0].split(" | ") for match in re.finditer(r"(?m)^\| \[(\w+)\].*", table)}
    yield Reading(Figure.SERVICES, " ".join(sorted(rows)))
    yield Reading(Figure.RELEASE, rows[probe.service][-1].removesuffix(" |"))
    yield Reading(Figure.CORES, rounded(rows[probe.service][2]))
    yield Reading(Figure.MEMORY, rounded(rows[probe.service][-2]))
    assert "send no CPU profiles" not in table


@view("phlare sql")
def sql_command(probe: Probe) -> Readings:
    totals = "SELECT profile_type, sum(total_value)::BIGINT AS total FROM profiles GROUP BY ALL"
    text = probe.command("sql", totals, f"--service={probe.service}", "--format=csv")
    by_type = {row["profile_type"]: int(row["total"]) for row in csv.DictReader(io.StringIO(text))}
    yield Reading(Figure.SAMPLED_CPU, by_type[CPU_TIME.id] / 1e9)
    yield Reading(Figure.CALLS, by_type[CALLS.id])
    yield Reading(Figure.QUERIES, by_type[QUERIES.id])


def _of_run_lines(probe: Probe, read: Callable[[], str]) -> Readings:
    if not probe.is_server:
        text = read()
        yield Reading(Figure.CALLS, find("# runs?, ", text))
        yield Reading(Figure.FAILURES, find("# failed", text))


# MCP tools


@view("tool list_services")
def services_tool(probe: Probe) -> Readings:
    yield Reading(Figure.SERVICES, " ".join(re.findall(r"(?m)^- (\w+):", probe.tool("list_services"))))


@view("tool list_endpoints")
def endpoints_tool(probe: Probe) -> Readings:
    return _of_call_lines(probe, probe.tool("list_endpoints", service=probe.service))


@view("tool endpoint_lines")
def lines_tool(probe: Probe) -> Readings:
    return _of_call_lines(probe, probe.tool("endpoint_lines", service=probe.service))


@view("tool compare")
def compare_tool(probe: Probe) -> Readings:
    text = probe.tool("compare", service=probe.service, base='host=~".+"')
    yield from (Reading(Figure.SAMPLED_CPU, find(f"{side}: .* UTC: #", text)) for side in ("Before", "After"))
    # By default, the current release is compared with the previous one, which may have run before the range.
    text = probe.tool("compare", service=probe.service)
    if after := re.search(r'After: .*version="(.+?)"', text):
        yield Reading(Figure.RELEASE, after[1])
        yield Reading(Figure.SAMPLED_CPU, find("After: .* UTC: #", text), probe.release)


@view("tool cost_per_call")
def cost_per_call_tool(probe: Probe) -> Readings:
    if probe.is_server:
        cells = re.findall("route=/pay.*", probe.tool("cost_per_call", service=probe.service))[0].split(" | ")
        yield Reading(Figure.CALLS_PER_SECOND, rounded(cells[1]))
        yield Reading(Figure.QUERIES_PER_CALL, rounded(cells[4]))


@view("tool script_runs")
def runs_tool(probe: Probe) -> Readings:
    return _of_run_lines(probe, lambda: probe.tool("script_runs", service=probe.service))


@view("tool process_deaths")
def deaths_tool(probe: Probe) -> Readings:
    yield Reading(Figure.DEATHS, find("# death", probe.tool("process_deaths", service=probe.service)) or 0)


def _function_tool(name: str, patterns: Mapping[Figure, str], **arguments: str) -> None:
    """Register a tool that states the whole CPU time, and the recursive function's shares at ``patterns``."""

    @view(f"tool {name}")
    def read(probe: Probe) -> Readings:
        if probe.is_server:
            text = probe.tool(name, service=probe.service, **arguments)
            yield Reading(Figure.SAMPLED_CPU, whole := find("UTC: # in ", text))
            yield from (Reading(figure, _times(find(pattern, text), whole)) for figure, pattern in patterns.items())


_function_tool(
    "top_functions", {Figure.ENCODE_SELF: rf"#\s+{NUMBER}  {ENCODE}\n", Figure.ENCODE_TOTAL: rf"#  {ENCODE}\n"}
)
_function_tool(
    "function_neighbors", {Figure.ENCODE_SELF: ": self #", Figure.ENCODE_TOTAL: ", total #"}, function=ENCODE
)
_function_tool("function_lines", {Figure.ENCODE_TOTAL: ": total #"}, function=ENCODE)
