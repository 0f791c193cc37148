"""The steps that are recorded for a release. A change here affects only contracts that are recorded later."""

import random
from collections.abc import Iterator
from typing import Any

from phlareweb.common.time_units import NS_PER_SECOND
from tests.integration.contracts.player import HERE
from tests.integration.contracts.steps import CPU, command, querier, request, rpc
from tests.integration.contracts.stored_data import DAY, HOUR, SPAN, Timetable
from tests.integration.contracts.transcript import Step
from tests.support.cluster.cluster import ROOT
from tests.support.profiles.pprof import pprof

FILES = {
    **{path.name: path.read_text() for path in sorted((HERE / "programs").glob("*.py"))},
    "stacks.folded": "main;work 7\nmain;rest 3\n",
    "rules.yaml": "groups:\n- name: g\n  rules:\n  - {record: a, expr: absent(vector(1))}\n",
    "empty.yaml": "groups: []\n",
}
_RECENT = {"from": "now-30m", "until": "now+1m"}
_STORED = '{service_name=~"shop|api"}'
_SEARCH = '{service_name=~"shop|api",route=~".*search"}'
_SHOP = '{service_name="shop"}'
_VIEWS = ("profiles", "samples", "gauges", "stacks", "functions", "series", "blocks", "metrics", "histograms")
_VIEWS += ("whole_profiles",)


def reads(times: Timetable, profile_types: list[str]) -> Iterator[Step]:
    """Yield queries of the stored data, whose results do not depend on how the data is stored."""
    whole = {"from": times.daily_block, "until": times.uncompacted + HOUR, "query": _STORED}
    compacted = {**whole, "until": times.hourly_block + 2 * HOUR}
    yield request("/api/v1/labels", whole)
    yield request("/api/v1/series", whole)
    yield request("/api/v1/labels/pod/values", {**whole, "limit": 1})
    yield request("/api/v1/series", {**whole, "query": _SEARCH, "labels": "pod"})
    for label in ("route", "method", "view", "outcome", "thread", "lock", "pod", "version", "__profile_type__"):
        yield request(f"/api/v1/labels/{label}/values", whole)
    for profile_type in profile_types:
        typed = {"profile_type": profile_type, **whole}
        for selector in (_STORED, _SEARCH, '{service_name=~"shop|api",route="",pod="b"}'):
            yield request("/api/v1/top", {**typed, "query": selector, "limit": 8})
        yield request("/api/v1/timeline", {**typed, "group_by": "route", "step": HOUR})
    cpu = {"profile_type": CPU, **whole}
    for start in (times.daily_block, times.hourly_block, times.uncompacted):
        yield request("/api/v1/flamegraph", {**cpu, "from": start + 90, "until": start + 1300})
    yield request("/api/v1/flamegraph", {**cpu, "span": SPAN})
    yield request("/api/v1/export", {**cpu, "format": "collapsed"})
    yield request("/api/v1/timeline", {**cpu, "group_by": "pod", "step": HOUR})
    yield request("/api/v1/function", {**cpu, "function": "burn"})
    # Releases are cached, and a cached result has read no profiles.
    yield request("/api/v1/releases", {**cpu, "query": '{service_name="api"}'}, ignores=("profiles",))
    yield request("/api/v1/calls", {**cpu, "query": _SHOP}, ignores=("profiles",))
    yield request("/api/v1/history", {**cpu, **compacted, "function": "burn", "group_by": "version"})
    yield request("/api/v1/costs", {"from": whole["from"], "until": whole["until"], "service": "api"})
    selection = _selection(times)
    yield querier("SelectMergeStacktraces", selection)
    yield querier("SelectSeries", {**selection, "step": HOUR, "groupBy": ["route", "pod"]})
    yield querier("Diff", {"left": selection, "right": {**selection, "labelSelector": _SEARCH}})
    yield request("/prometheus/api/v1/query", {"query": "orders_total[7d]", "time": times.end})
    yield from _calls(times)
    yield from _long_ranges(times)


def _long_ranges(times: Timetable) -> Iterator[Step]:
    """Yield queries that include the period with views."""
    weeks = {"from": times.viewed_period, "until": times.end, "query": _STORED, "profile_type": CPU}
    yield request("/api/v1/timeline", {**weeks, "group_by": "service_name", "step": DAY}, ignores=("profiles",))
    yield request("/api/v1/timeline", {**weeks, "group_by": "route", "step": DAY}, ignores=("profiles",))
    yield request("/api/v1/top", {**weeks, "limit": 8}, ignores=("profiles",))
    yield request("/api/v1/calls", {**weeks, "query": _SHOP}, ignores=("profiles", "change"))


def _calls(times: Timetable) -> Iterator[Step]:
    """Yield queries of the recorded site's calls. Its second release begins an hour into the hourly blocks."""
    deployed = times.hourly_block + HOUR
    shop = {"query": _SHOP, "profile_type": CPU, "from": deployed, "until": deployed + HOUR}
    yield request("/api/v1/top", {**shop, "code": "own", "by_file": "true", "limit": 8})
    yield request("/api/v1/flamegraph", {**shop, "code": "own"})
    yield request("/api/v1/calls/denominator", shop, ignores=("profiles",))
    sides = {"left_from": times.hourly_block, "left_until": deployed, "right_from": deployed, "right_until": times.end}
    sides |= {"left_query": '{service_name="shop",release="1"}', "right_query": '{service_name="shop",release="2"}'}
    # Each release repeats one upload, so its sampling noise looks significant. Only the handlers' figures are promised.
    ignored = ("verdict", "sentence", "lines", "caveat", "why_unsure", "named", "findings", "cause", "profiles")
    yield request("/api/v1/compare", {**sides, "profile_type": CPU}, output="superset", ignores=ignored)
    for expression in (
        'profile_call_duration_seconds{service_name="shop",quantile="0.95"}',
        'profile_call_failure_ratio{service_name="shop"}',
        'profile_finished_calls{service_name="shop"}',
        f'profile_service_value{{service_name="api",profile_type="{CPU}"}}',
        f'sum by (route) (profile_value{{service_name="api",profile_type="{CPU}"}})',
    ):
        yield request("/prometheus/api/v1/query", {"query": expression, "time": deployed + 180}, output="superset")
    hour = {"service": "shop", "from": deployed, "until": deployed + HOUR}
    yield request("/service", hour, output="any")
    for tab in ("releases", "dependencies"):
        yield request("/service", {**hour, "tab": tab}, output="any")
    yield request("/service", {**hour, "verdicts": 1}, output="any")
    yield request("/endpoint", {**hour, "route": "/search", "method": "GET"}, output="any")
    yield request("/api/v1/calls", {**shop, "by_method": "false"}, ignores=("profiles", "change"))
    yield request("/api/v1/endpoints", hour, mentions=('"GET /search"', '"/cart/<int:number>"'))
    yield request("/api/v1/lines", {**hour, "endpoint": "GET /search"}, mentions=("shop.py", '"burn"'))
    yield request("/api/v1/outcomes", hour, mentions=('"statuses"', '"200"', '"2xx"'))
    yield request("/api/v1/lines", hour, mentions=('"library_call"', '"title"'))
    for name in ("running", "deaths", "runs"):
        yield request(f"/api/v1/{name}", {"query": _SHOP, "from": deployed, "until": deployed + HOUR}, output="any")


def session(times: Timetable, uploads: list[Step], profile_types: list[str]) -> Iterator[Step]:
    """Yield all other steps. Pushes with recorded timestamps come first, or they would be too far out of order."""
    yield from _accepted_requests(times)
    yield from _comparisons(times.uncompacted + 2 * HOUR)
    yield from uploads
    for profile_type in profile_types:
        query = {"query": '{service_name="old-agent"}', "profile_type": profile_type, "limit": 3}
        yield request("/api/v1/top", {**query, "from": times.uncompacted, "until": times.end})
    yield from _files()
    yield from _commands(times)
    yield from _sql_views(times)
    yield from _alerting()
    yield from _programs()


def _selection(times: Timetable) -> dict[str, object]:
    return {"profileTypeID": CPU, "labelSelector": _STORED, "start": times.daily_block * 1000, "end": times.end * 1000}


def _total(service: str, profile_type: str) -> Step:
    query = {"query": f'{{service_name="{service}"}}', "profile_type": profile_type}
    return request("/api/v1/export", {**query, "format": "collapsed", **_RECENT})


def _accepted_requests(times: Timetable) -> Iterator[Step]:
    selection = _selection(times)
    for method in ("SelectMergeStacktraces", "SelectMergeProfile", "SelectSeries", "ProfileTypes", "GetProfileStats"):
        for extra in ({}, {"max-nodes": 16384}, {"groupBy": ["pod"], "matchers": []}):
            yield querier(method, {**selection, "step": HOUR, **extra}, output="any")
    yield querier("LabelValues", {"name": "pod", "limit": 100}, output="any")
    yield querier("Diff", {side: {**selection, "format": "PROFILE_FORMAT_TREE"} for side in ("left", "right")})
    yield querier("SelectMergeStacktraces", {**selection, "labelSelector": "{"}, is_error=True)
    hour = {"from": times.uncompacted, "until": times.uncompacted + HOUR}
    for name, value in (("format", "json"), ("format", "JSON"), ("aggregation", "average"), ("maxNodes", "undefined")):
        yield request("/pyroscope/render", {name: value, "query": CPU + _SEARCH, **hour})
    for name in ("pprof", "speedscope", "svg", "html", "csv", "parquet", "dot"):
        yield request("/api/v1/export", {"format": name, "query": _SEARCH, "profile_type": CPU, **hour}, output="any")
    pages = "explore graph overview libraries report alerts diff upload inbox ring start status limits api/docs"
    pages += " tokens incidents"
    documents = "attention overview report inbox limits whoami ring status status/buildinfo alerts/groups receivers"
    documents += " limits/labels incidents"
    probes = ("ready", "ready/pages", "healthz", "metrics")
    for path in ("", *probes, *pages.split(), *(f"api/v1/{one}" for one in documents.split())):
        yield request(f"/{path}", output="any")
    yield request("/", {"all": 1}, output="any")
    yield request("/api/v1/top", {"query": "{"}, is_error=True, output="any")
    yield rpc("/mcp", {"jsonrpc": "2.0", "id": 1, "method": "tools/list"}, output="superset")


def _comparisons(start: int) -> Iterator[Step]:
    """Yield a CI gate for a release without a change, with a slower function, and with a slower handler."""
    handlers, parts = ("cart", "search", "login", "catalog", "account"), {"load": 50, "compute": 30, "format": 20}
    noise = random.Random(1)
    for version, tripled in (("base", ""), ("same", ""), ("function", "cart_compute"), ("handler", "cart")):
        for minute in range(24):
            stacks = {}
            for handler in handlers:
                for part, weight in parts.items():
                    stack = ("main", "dispatch_request", handler, f"{handler}_{part}")
                    stacks[stack] = round(weight * (3 if tripled in stack else 1) * noise.uniform(0.97, 1.03)) * 10**7
            body = pprof(stacks, (start + 60 * minute) * NS_PER_SECOND)
            yield request("/api/v1/profiles", {"service_name": "gate", "version": version}, body, output="any")
        if version != "base":
            sides = f"""--head 'version="{version}"' --base 'version="base"' --service gate"""
            line = f"phlare compare {sides} --fail-if +2pp --from {start} --until {start + HOUR} --format json"
            yield command(line, mentions=tuple(f'"verdict": "{one}"' for one in ("equal", "slower", "load")))
    yield command(f"{line} --method shares", mentions=('"verdict": "slower"',))
    yield command(line.replace("""'version="base"'""", "base"), mentions=('"verdict": "slower"', '"verdict": "load"'))


def _files() -> Iterator[Step]:
    for name in ("py-spy.collapsed", "py-spy.speedscope.json", "pyinstrument.speedscope.json", "cprofile.pstats",
                 "austin-cpu.austin", "memray.csv", "node.cpuprofile"):  # fmt: skip
        body = (ROOT / "tests" / "recordings" / name).read_bytes()
        yield request("/api/v1/upload", {"service_name": name, "time": "now"}, body, output="any")
        query = {"query": f'{{service_name="{name}"}}', **_RECENT}
        yield request("/api/v1/labels/__profile_type__/values", query, output="superset")
    microseconds = pprof(sample_types=(("cpu", "microseconds"),), period_type=("cpu", "microseconds"))
    for route in ("upload", "profiles"):
        yield request(f"/api/v1/{route}", {"service_name": route}, microseconds, output="any")
        yield _total(route, CPU)
        yield _total(route, CPU.replace("nano", "micro"))
    perf = "".join(f"app 7 [000] 100.{at}: {2500 + at} cycles: \n\t1234 work+0x1 (/bin/app)\n\n" for at in range(9))
    yield request("/api/v1/upload", {"service_name": "perf"}, perf.encode(), output="any")
    yield _total("perf", "process_cpu:samples:count::")
    yield _total("perf", "process_cpu:cycles:count::")
    yield command("phlare top '{service_name=\"perf\"}'", mentions=("work",))
    for _ in range(2):
        query = {"service_name": "repeated", "type": "cpu", "sample_rate": 100}
        yield request("/api/v1/upload", query, b"main;idle 100\n", output="any")
    yield _total("repeated", CPU)
    yield request("/ingest", {"name": "ingested{region=eu}", "format": "folded"}, b"main;work 7\n")
    yield _total("ingested", CPU)


def _commands(times: Timetable) -> Iterator[Step]:
    stored = f"--from {times.daily_block} --until {times.uncompacted + HOUR}"
    yield command(f"phlare top '{_SEARCH}' --limit 3 --json {stored}")
    yield command(f"phlare top shop --type wall --limit 3 --json {stored}")
    yield command(f"phlare endpoints shop {stored}", mentions=("GET /search",))
    yield command(f"phlare lines shop 'GET /search' {stored}", mentions=("shop.py",))
    yield command(f"phlare outcomes shop {stored}", mentions=("200", "2xx"))
    yield command("phlare findings --json", mentions=('"findings"', '"waiting"'))
    yield command("phlare findings --from now-12h --json", mentions=('"incidents"',))
    yield command("phlareweb ring can-stop ingester-0", output="any")
    yield request("/api/v1/ring", mentions=('"stop_risk"',))
    yield request("/api/v1/status", mentions=('"components"', '"causes"', '"duties"'))
    yield command(f"phlare export '{_SEARCH}' --format collapsed -o - {stored}")
    yield command(f"phlare diff '{_SEARCH}' --against '{_STORED}' --limit 3 --json {stored}")
    yield command("phlare push stacks.folded --service pushed -l a=b --type cpu --sample-rate 100", output="any")
    yield _total("pushed", CPU)
    yield command("phlare top '{'", output="any", is_error=True)
    yield command("phlare top --no-such-option", output="any", is_error=True)
    yield command("phlareweb flush", output="any")
    yield command("phlareweb rules load rules.yaml --namespace ci", output="any")
    yield request("/prometheus/config/v1/rules/ci")
    yield command("phlareweb rules load empty.yaml --namespace ci", output="any")
    yield command("phlareweb tenant set leaver max-label-names-per-series 20", output="any")
    yield command("phlareweb tenant set leaver rollup-retention default", output="any")
    yield command("phlareweb tenant remove leaver --dry-run", output="any")


def _sql_views(times: Timetable) -> Iterator[Step]:
    """Yield queries of the flushed data."""

    def sql(query: str, **options: Any) -> Step:
        stored = f"--from {times.daily_block} --until {times.uncompacted + HOUR}"
        return command(f'phlare sql --json {stored} "{query} GROUP BY ALL ORDER BY ALL"', **options)

    columns = "SELECT table_name, column_name, data_type FROM information_schema.columns"
    yield sql(f"{columns} WHERE table_name IN {_VIEWS}", output="superset")
    totals = "labels['route'] AS route, count(*) AS n, sum(total_value)::BIGINT AS total"
    yield sql(f"SELECT service_name, profile_type, {totals} FROM profiles")
    yield sql("SELECT service_name, profile_type, sum(total_value)::BIGINT AS total FROM whole_profiles")
    times_of = "labels['route'] AS route, min(min_time_ns) AS first, max(max_time_ns) AS last"
    yield sql(f"SELECT profile_type, {times_of} FROM series WHERE service_name = 'api'")
    samples = "FROM samples JOIN stacks USING (block, stack_id) WHERE service_name = 'api'"
    yield sql(f"SELECT labels['route'] AS route, span_id, functions, sum(value)::BIGINT AS total {samples}")


def _alerting() -> Iterator[Step]:
    yield rpc("/api/v1/receivers", {"name": "chat", "url": "$URL/hook"}, output="any")
    yield request("/api/v1/receivers", mentions=('"chat"',))
    yield request("/api/v1/receivers/chat", method="DELETE")
    yield rpc("/api/v1/receivers", {"name": "pager", "url": "$URL/hook", "incidents": True}, output="any")
    yield request("/api/v1/receivers", mentions=('"incidents":true',))
    yield request("/api/v1/receivers/pager", method="DELETE")
    silence = {"labels": {"alertname": "Slow"}, "duration": "2h", "comment": "rollout"}
    yield rpc("/api/v1/silences", silence, ignores=("id", "until_ms"))


def _programs() -> Iterator[Step]:
    def run(release: str, line: str, **variables: str) -> Iterator[Step]:
        yield command(line, variables={"PHLARE_AGENT_RELEASE": release, **variables})
        yield values(release, "service_name")

    def values(release: str, label: str, *mentions: str, profile_type: str = ".+") -> Step:
        query = {"query": f'{{release="{release}",__profile_type__=~"{profile_type}"}}', **_RECENT}
        return request(f"/api/v1/labels/{label}/values", query, mentions=mentions, output="superset", is_polled=True)

    yield from run("module", "phlare run -- python -m work")
    runs = {"query": '{release="module"}', **_RECENT}
    yield request("/api/v1/runs", runs, mentions=('"work"',), is_polled=True)
    yield command("phlare run --init --service init -- python -c 'raise SystemExit(3)'", output="any")
    yield command("phlare run --html work.html --service saved -- python -m work", output="any")
    yield command("""python -c 'print(open("work.html").read())'""", mentions=("work.py",))
    yield command("phlare run --save work.run --service saved -- python -m work", output="any")
    yield command("phlare run --against work.run --service saved -- python -m work", output="any")
    yield command("phlare show work.run --json", mentions=("work.py",))
    yield command("phlare show work.run --tree --packages django", mentions=("work.py",))
    yield command("phlare show work.run work.py:burn", mentions=("burn",))
    yield command("phlare show work.run --against work.run --json", mentions=('"verdict"', '"has_changed"'))
    yield command("phlare run -- python dumped.py", mentions=("MainThread", "dumped.py"))
    yield command("phlare --version", mentions=("phlare 0.",))
    yield command("phlare running shop", output="any")
    yield command("phlare push work.run --service saved", output="any")
    yield from run("library", "python app.py", PHLARE_AGENT_URL="$URL")
    yield values("library", "step", profile_type=CPU)
    yield from run("jobs", "phlare run -- python jobs.py --url x", OTEL_SERVICE_NAME="storefront")
    yield values("jobs", "task", "import-orders", profile_type=CPU)
    yield values("jobs", "lock", *(f'"jobs.py:{line}"' for line in ("19:lock", 21)))
    yield command("phlare run --release batch -- python batch.py")
    yield values("batch", "step", '"read"', profile_type=CPU)
    yield values("batch", "task", '"store"', '"finish"', profile_type="calls:.*")
    yield values("batch", "task", '"store"', profile_type="call_failures:.*")
    yield from run("native", "phlare run --native-memory -- python -m work")
    yield from run("site", "phlare run --service site --memory --sql -- python shop.py 2")
    yield values("site", "method", '"GET"', '"POST"', profile_type="calls:.*")
    yield values("site", "route", '"/cart/<int:number>"', '"/search"', profile_type=CPU)
    yield values("site", "view", '"cart"', '"search"', profile_type=CPU)
    types = (CPU, "wall:wall:nanoseconds", "memory:inuse_space:bytes", "memory:alloc_space:bytes", '"calls:', '"sql:')
    types += ('"profiler_cost:', '"call_hosts:')
    yield values("site", "__profile_type__", *types, '"call_durations:', '"call_failures:', "inuse_resident_space")
    site = {"query": '{service_name="site"}', **_RECENT}
    yield request("/api/v1/flamegraph", {**site, "profile_type": CPU}, mentions=('"burn"', '"cart"'), is_polled=True)
    yield request("/api/v1/calls", site, mentions=('"calls":15', '"calls":5'), is_polled=True)
