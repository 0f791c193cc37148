"""Every reader of CPU time shows the same estimate, wherever the profiles are stored."""

import json
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from random import Random
from typing import Any

import pytest
from django.test import Client

from ingest.api.mcp.arguments import Caller
from ingest.api.mcp.toolbox import Tools
from ingest.maintenance.sums.service import GRACE_MS
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.storage.rollups import flamegraphs
from ingest.wiring import compaction
from phlareweb.agent import schemas
from phlareweb.agent.delivery.pprof import encode_pprof, encode_push_request
from phlareweb.agent.delivery.profiles import ProcessProfile, ProfileSchema, Stack
from tests.support.archive.stored import open_in_use
from tests.support.model.deployment import INGESTERS
from tests.support.model.in_process import InProcessDeployment, in_process
from tests.support.model.reference import Condition, Query
from tests.support.model.workload import CPU, DAY_MS, HOUR_MS, MINUTE_MS

pytestmark = pytest.mark.django_db

START_MS = 20_000 * DAY_MS
FUNCTIONS, UNSEEN = ("parse", "render", "export"), "[not sampled]"
NAMES = (*FUNCTIONS, UNSEEN)
Values = Mapping[str, float]


def stack_of(function: str) -> Stack:
    return (function, f"/env/site-packages/{function}/core.py", 1), ("main", "/srv/shop/app.py", 1)


class Site:
    """``shop`` has sparse samples, and ``legacy`` runs the same functions under another profiler.

    All profiles are in one step of PromQL. Each method with a selector returns the self time by function.
    """

    def __init__(self, deployment: InProcessDeployment) -> None:
        self.deployment, self.range = deployment, {"from": START_MS, "until": START_MS + 4 * HOUR_MS}
        self.stored, self.surplus, self.legacy = Counter[str](), Counter[str](), Counter[str]()
        self.between, rng = 0, Random(1)
        for upload in range(6):
            stored, surplus, legacy = ({name: rng.randrange(10**9) for name in FUNCTIONS} for _ in range(3))
            del stored["parse"]  # only the surplus knows it
            between, unseen, own = rng.randrange(6 * 10**9), rng.randrange(10**8), {"process": str(upload % 3)}
            markers = {schemas.BETWEEN_SAMPLES: between, (schemas.NOT_SAMPLED,): unseen}
            self.push("shop", schemas.CPU, upload, stored, markers, **own)
            self.push("shop", schemas.CPU_SURPLUS, upload, surplus, {(schemas.SURPLUS,): sum(surplus.values())}, **own)
            self.push("legacy", schemas.CPU, upload, legacy, {})
            self.stored.update(stored | {UNSEEN: unseen})
            self.surplus.update(surplus)
            self.legacy.update(legacy)
            self.between += between

    def push(self, service: str, schema: ProfileSchema, upload: int, values: Values, markers: dict, **labels) -> None:
        stacks = {stack_of(name): value for name, value in values.items()} | markers
        samples = {(stack, (("route", "/"),)): [ns, 1][: len(schema.sample_types)] for stack, ns in stacks.items()}
        start_ns = (START_MS + HOUR_MS + MINUTE_MS + 10_000 * upload) * 10**6
        pprof = encode_pprof(ProcessProfile(schema, start_ns, start_ns + 10**10, samples))
        self.deployment.push(
            encode_push_request([({"__name__": schema.name, "service_name": service, **labels}, pprof)])
        )

    def expected(self, service: str) -> Values:
        weights = {name: self.stored[name] + self.surplus[name] for name in FUNCTIONS}
        measured = self.stored.total() - self.stored[UNSEEN] + self.between
        shop = Counter({name: measured * weight / sum(weights.values()) for name, weight in weights.items()})
        shop[UNSEEN] = self.stored[UNSEEN]
        return {"shop": shop, "legacy": self.legacy, "": shop + self.legacy}[service]

    def check(self, *readers: Callable[[str], Values]) -> None:
        for service in ("shop", "legacy", ""):
            for read in readers:
                shown = {name: ns for name, ns in read(service).items() if ns}
                rounding_ns = 0.001 * sum(shown.values()) if read == self.mcp else 100
                assert shown == pytest.approx(dict(self.expected(service)), abs=rounding_ns), (read.__name__, service)

    def get(self, path: str, **parameters: object) -> Any:
        return json.loads(self.deployment.get(path, parameters))

    def query(self, service: str) -> dict[str, Any]:
        return {"profile_type": CPU, "query": selector(service), **self.range}

    def connect(self, method: str, service: str, **fields: object) -> Any:
        start, end = self.range.values()
        body = {"profileTypeID": CPU, "labelSelector": selector(service), "start": start, "end": end, **fields}
        body = {"left": body, "right": body} if method == "Diff" else body
        response = Client().post(f"/querier.v1.QuerierService/{method}", body, "application/json")
        assert response.status_code == 200, response.content
        graph = response.json()["flamegraph"]
        return graph["names"], [list(map(int, level["values"])) for level in graph["levels"]]

    def flame_graph(self, service: str) -> Values:
        graph = self.get("/api/v1/flamegraph", **self.query(service))
        assert graph["total"] == round(sum(self.expected(service).values()))
        assert graph["profiles"] == (6 if service else 12)
        return of_levels(graph["names"], graph["levels"])

    def top(self, service: str) -> Values:
        return {row["name"]: row["self"] for row in self.get("/api/v1/top", **self.query(service))["functions"]}

    def export(self, service: str) -> Values:
        text = self.deployment.get("/api/v1/export", {**self.query(service), "format": "collapsed"}).decode()
        return {leaf: int(ns) for leaf, ns in re.findall(r"(?m)([^;\n]+) (\d+)$", text)}

    def diff(self, service: str) -> Values:
        return of_levels(*self.connect("Diff", service), width=7)

    def pyroscope(self, service: str) -> Values:
        return of_levels(*self.connect("SelectMergeStacktraces", service))

    def call_sites(self, service: str) -> Values:
        values: Counter[str] = Counter()
        for site in ([UNSEEN], *(["main", name] for name in FUNCTIONS)):
            choice = {"callSite": [{"name": name} for name in site]}
            values.update(of_levels(*self.connect("SelectMergeStacktraces", service, stackTraceSelector=choice)))
        return values

    def render(self, service: str) -> Values:
        graph = self.get("/pyroscope/render", query=CPU + selector(service), **self.range)["flamebearer"]
        return of_levels(graph["names"], graph["levels"])

    def timeline(self, service: str) -> Values:
        lines = {name: self.get("/api/v1/timeline", **self.query(service), function=name, step="20s") for name in NAMES}
        return {name: sum(sum(line["values"]) for line in lines[name]["series"]) for name in NAMES}

    def history(self, service: str) -> Values:
        lines = {name: self.get("/api/v1/history", **self.query(service), function=name)["series"] for name in NAMES}
        return {name: sum(point["self_value"] for line in lines[name] for point in line["points"]) for name in NAMES}

    def promql(self, service: str) -> Values:
        values, start = {}, (START_MS + HOUR_MS) // 1000
        for name in NAMES:
            query = f'profile_function_self{{profile_type="{CPU}",function="{name}",service_name=~"{service or ".+"}"}}'
            body = self.get(
                "/prometheus/api/v1/query_range", query=query, start=start + 300, end=start + 3600, step=300
            )
            values[name] = sum(300e9 * float(cores) for line in body["data"]["result"] for _, cores in line["values"])
        return values

    def costs(self, service: str, rows: str, key: str, **parameters: str) -> Values:
        report = self.get("/api/v1/costs", **self.range, **({"service": service} if service else {}), **parameters)
        range_ns = (report["until_ms"] - report["from_ms"]) * 10**6
        return {row[key]: row["self_cores"] * range_ns for row in report[rows]}

    def library_costs(self, service: str) -> Values:
        costs = self.costs(service, "libraries", "library")
        return {name.partition("python:")[2] or UNSEEN: ns for name, ns in costs.items()}

    def function_costs(self, service: str) -> Values:
        return self.costs(service, "functions", "function", by="function")

    def mcp(self, service: str) -> Values:
        tools = Tools(Caller((DEFAULT_TENANT,), True, "http://here", self.deployment.now_ns()), "1")
        text = tools.call("top_functions", {"service": selector(service), **self.range})["content"][0]["text"]
        total = sum(self.expected(service).values())
        return {name: float(own) / 100 * total for own, name in re.findall(r"(?m)^ *([\d.]+)% +\S+%  (.+)", text)}

    def sql(self, service: str) -> Values:
        query = f"SELECT functions[-1], sum(value) FROM cpu_samples(service_name LIKE '{service}%') GROUP BY ALL"
        with open_in_use(self.deployment.bucket, profile_type="cpu") as archive:
            assert archive.sql("SELECT DISTINCT type FROM samples").fetchall() == [("cpu",)]
            return dict(archive.sql(query).fetchall())


def selector(service: str) -> str:
    return f'{{service_name="{service}"}}' if service else '{service_name=~".+"}'


def of_levels(names: list[str], levels: list[list[int]], width: int = 4) -> Values:
    values: Counter[str] = Counter()
    for level in levels:
        for name, value in zip(level[width - 1 :: width], level[width - 2 :: width], strict=True):
            values[names[name]] += value
    return values


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with in_process(tmp_path, START_MS) as deployment:
        deployment.advance_to(START_MS + 12 * HOUR_MS)
        yield Site(deployment)


@pytest.mark.slow
@pytest.mark.release
def test_all_readers_agree_from_heads_blocks_sums_and_rollups(site: Site) -> None:
    deployment = site.deployment
    of_rollups = site.flame_graph, site.pyroscope, site.library_costs, site.function_costs
    readers = *of_rollups, site.top, site.export, site.diff, site.call_sites, site.render, site.timeline, site.promql
    readers += (site.mcp,)
    site.check(*readers)

    for ingester in INGESTERS:
        deployment.flush(ingester, evict=True)
    site.check(*readers, site.sql)

    deployment.compact()
    deployment.now_ms += GRACE_MS
    compaction.get_sum_maintenance().run()
    site.check(*readers, site.sql, site.history)
    assert deployment.network.reads["sums"]

    deployment.advance_to(START_MS + 3 * DAY_MS)
    deployment.expire(START_MS + 2 * DAY_MS)
    assert site.top("") == {}
    site.check(*of_rollups, site.history)


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [2, 3, 5])
def test_a_truncated_rollup_keeps_the_total(site: Site, monkeypatch: pytest.MonkeyPatch, nodes: int) -> None:
    monkeypatch.setattr(flamegraphs, "BLOCK_NODES", nodes)
    for ingester in INGESTERS:
        site.deployment.flush(ingester, evict=True)
    site.deployment.compact()
    site.deployment.advance_to(START_MS + 3 * DAY_MS)
    site.deployment.expire(START_MS + 2 * DAY_MS)

    shown, expected = site.flame_graph("shop"), site.expected("shop")

    assert sum(shown.values()) == round(sum(expected.values()))
    assert shown["other"] > 0
    for name in FUNCTIONS:
        assert expected[name] - shown["other"] <= shown[name] <= expected[name] + 100


def test_another_profiler_of_the_same_service_is_not_scaled(site: Site) -> None:
    site.push("shop", schemas.CPU, 0, {"migrate": 123_456_789}, {})

    assert site.top("shop") == pytest.approx({**site.expected("shop"), "migrate": 123_456_789, "main": 0}, abs=3)


def test_a_matcher_on_the_type_does_not_exclude_the_surplus(site: Site) -> None:
    top = site.get("/api/v1/top", **site.query("") | {"query": '{__name__="process_cpu"}'})["functions"]

    assert {row["name"]: row["self"] for row in top} == site.top("")


def test_time_stays_not_sampled_if_the_selection_has_no_sample(site: Site) -> None:
    site.push("idle", schemas.CPU, 0, {}, {schemas.BETWEEN_SAMPLES: 5000}, process="0")

    assert site.top("idle")[UNSEEN] == site.timeline("idle")[UNSEEN] == 5000


def test_deleted_cpu_time_does_not_return_through_its_surplus(site: Site) -> None:
    site.push("shop", schemas.CPU, 60, {"render": 5000}, {}, process="0")

    site.deployment.delete(
        Query(CPU, (Condition("__name__", "=", "process_cpu"),), START_MS, START_MS + 65 * MINUTE_MS)
    )

    assert site.top("shop") == {"render": 5000, "main": 0}
