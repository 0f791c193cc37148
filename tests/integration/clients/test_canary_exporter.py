"""The pushes, queries and expectations of ``profilecli canary-exporter --query-probe-set=extended``.

The exporter runs next to Pyroscope and alerts when a probe fails. It cannot be built from a registry, so its probes are
reproduced here. Each queries the five seconds that start exactly at the profiles' timestamp.
"""

import base64
import json
import time
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode

import pytest
from google.protobuf import json_format

from ingest.api.proto import otlp_pb2
from phlareweb.common.proto import profile_pb2
from tests.support.cluster.cluster import Cluster
from tests.support.profiles.pprof_model import Profile, Sample
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

SERVICE = "pyroscope-canary-exporter"
SELECTOR = f'{{service_name="{SERVICE}", job="canary-exporter", instance="here"}}'
PPROF_TYPE = "deadmans_switch:made_up:profilos:made_up:profilos"
OTLP_TYPE = "otlp_test:otlp_test:count:otlp_test:samples"
SPAN = "00000bac2a5ab0c7"
JSON = {"Content-Type": "application/json"}


@dataclass(frozen=True)
class Probe:
    """A cluster that holds the profiles of one probe cycle."""

    cluster: Cluster
    now_ms: int

    def call(self, method: str, **request: Any) -> dict[str, Any]:
        """Query the cycle's time range."""
        body = {"start": self.now_ms, "end": self.now_ms + 5000, **request}
        path = f"/querier.v1.QuerierService/{method}"
        status, content, _ = self.cluster.request("POST", path, json.dumps(body).encode(), JSON)
        assert status == 200, content[:1000]
        found: dict[str, Any] = json.loads(content)
        return found

    def about(self, method: str, profile_type: str = PPROF_TYPE, **request: Any) -> dict[str, Any]:
        """Query one of the exporter's profile types."""
        return self.call(method, labelSelector=SELECTOR, profileTypeID=profile_type, **request)


def pprof(time_ns: int) -> bytes:
    frames = {name: (name, "", 0) for name in ("func1", "func2")}
    samples = [
        Sample((frames["func2"], frames["func1"]), (10,)),
        Sample((frames["func1"],), (20,), (("profile_id", SPAN),)),
    ]
    kind = ("made_up", "profilos")
    return Profile(samples, types=[kind], period_type=kind, period=1, time_ns=time_ns).encode()


def otlp(time_ns: int, method: str) -> Any:
    """The exporter's request: its table of locations begins with a function, not with an empty entry."""
    text = {"stringValue": SERVICE}
    attributes = [
        {"key": "service.name", "value": text},
        {"key": "job", "value": {"stringValue": "canary-exporter"}},
        {"key": "instance", "value": {"stringValue": "here"}},
        {"key": "ingestion_method", "value": {"stringValue": method}},
    ]
    profile = {
        "timeUnixNano": str(time_ns),
        "period": "1",
        "sampleType": {"typeStrindex": 1, "unitStrindex": 3},
        "periodType": {"typeStrindex": 1, "unitStrindex": 2},
        "samples": [{"stackIndex": 1, "values": ["10"]}, {"stackIndex": 2, "values": ["20"]}],
    }
    request = {
        "dictionary": {
            "stringTable": ["", "otlp_test", "samples", "count", "func1", "func2"],
            "mappingTable": [{}],
            "functionTable": [{}, {"nameStrindex": 4}, {"nameStrindex": 5}],
            "locationTable": [{"lines": [{"functionIndex": 1}]}, {"lines": [{"functionIndex": 2}]}],
            "stackTable": [{}, {"locationIndices": [1, 0]}, {"locationIndices": [0]}],
        },
        "resourceProfiles": [{"resource": {"attributes": attributes}, "scopeProfiles": [{"profiles": [profile]}]}],
    }
    return json_format.ParseDict(request, otlp_pb2.ExportProfilesServiceRequest())


@pytest.fixture(scope="module")
def probe(shared_cluster: Cluster) -> Probe:
    """One cycle of pushes, all with the same timestamp, which is not a whole millisecond."""
    time_ns = time.time_ns() // 1_000_000 * 1_000_000 + 700_000
    labels = {
        "__name__": "deadmans_switch", "service_name": SERVICE, "job": "canary-exporter", "instance": "here",
    }  # fmt: skip
    series = {
        "labels": [{"name": name, "value": value} for name, value in labels.items()],
        "samples": [{"rawProfile": base64.b64encode(pprof(time_ns)).decode()}],
    }
    pushes = [
        ("/push.v1.PusherService/Push", json.dumps({"series": [series]}).encode(), "application/json"),
        ("/v1development/profiles", otlp(time_ns, "protobuf").SerializeToString(), "application/x-protobuf"),
        ("/v1development/profiles", json_format.MessageToJson(otlp(time_ns, "json")).encode(), "application/json"),
    ]
    for path, body, content_type in pushes:
        status, content, _ = shared_cluster.request("POST", path, body, {"Content-Type": content_type})
        assert status == 200, content[:1000]
    parameters = Probe(shared_cluster, time_ns // 1_000_000)
    wait_for(
        lambda: len(parameters.call("ProfileTypes").get("profileTypes", [])) >= 2,
        "the pushed profiles are queryable",
    )
    return parameters


@pytest.mark.parametrize(
    ("profile_type", "stacks"),
    [
        pytest.param(PPROF_TYPE, {"func1>func2": 10, "func1": 20}, id="pprof"),
        pytest.param(OTLP_TYPE, {"func2>func1": 20, "func1": 40}, id="OTLP as JSON and as protobuf"),
    ],
)
def test_profiles_come_back_as_pprof(probe: Probe, profile_type: str, stacks: dict[str, int]) -> None:
    profile = json_format.ParseDict(probe.about("SelectMergeProfile", profile_type), profile_pb2.Profile())
    names = {one.id: profile.string_table[one.name] for one in profile.function}
    frames = {one.id: names[one.line[0].function_id] for one in profile.location}
    assert {">".join(frames[at] for at in one.location_id): one.value[0] for one in profile.sample} == stacks


def test_profile_types_series_and_labels_are_listed(probe: Probe) -> None:
    assert PPROF_TYPE in {one["ID"] for one in probe.call("ProfileTypes")["profileTypes"]}
    series = probe.call("Series", labelNames=["service_name", "__profile_type__"])["labelsSet"]
    pairs = [{label["name"]: label["value"] for label in one["labels"]} for one in series]
    assert {"service_name": SERVICE, "__profile_type__": PPROF_TYPE} in pairs
    matchers = [f'{{service_name="{SERVICE}"}}']
    assert set(probe.call("LabelNames", matchers=matchers)["names"]) >= {
        "__name__", "__period_type__", "__period_unit__", "__profile_type__", "__service_name__", "__type__",
        "__unit__", "service_name",
    }  # fmt: skip
    assert probe.call("LabelValues", name="service_name", matchers=matchers)["names"] == [SERVICE]


def test_the_timeline_has_one_point_and_its_exemplar(probe: Probe) -> None:
    (series,) = probe.about("SelectSeries", step=1000, groupBy=["service_name"])["series"]
    assert series["labels"] == [{"name": "service_name", "value": SERVICE}]
    assert [(int(one["timestamp"]), one["value"]) for one in series["points"]] == [(probe.now_ms, 30)]
    (series,) = probe.about("SelectSeries", step=5, exemplarType="EXEMPLAR_TYPE_INDIVIDUAL")["series"]
    (exemplar,) = series["points"][0]["exemplars"]
    assert int(exemplar["value"]) == 30
    graph = probe.about("SelectMergeStacktraces", profileIdSelector=[exemplar["profileId"]])["flamegraph"]
    assert (len(graph["names"]), len(graph["levels"])) == (3, 3)


def test_flame_graphs_of_all_samples_and_of_a_span_are_correct(probe: Probe) -> None:
    graph = probe.about("SelectMergeStacktraces")["flamegraph"]
    assert (len(graph["names"]), len(graph["levels"])) == (3, 3)
    graph = probe.about("SelectMergeSpanProfile", spanSelector=[SPAN])["flamegraph"]
    assert (len(graph["names"]), len(graph["levels"])) == (2, 2)


@pytest.mark.parametrize(
    ("path", "sides"), [("/pyroscope/render", [""]), ("/pyroscope/render-diff", ["left", "right"])]
)
def test_the_legacy_pyroscope_endpoints_work(probe: Probe, path: str, sides: list[str]) -> None:
    parameters = {"query": PPROF_TYPE + SELECTOR, "from": probe.now_ms, "until": probe.now_ms + 5000}
    names = {
        side + (name.capitalize() if side else name): value for side in sides for name, value in parameters.items()
    }
    status, body, _ = probe.cluster.request("GET", f"{path}?{urlencode(names)}")
    assert status == 200, body[:1000]
    graph = json.loads(body)["flamebearer"]
    assert (len(graph["names"]), len(graph["levels"])) == (3, 3)


def test_statistics_report_data(probe: Probe) -> None:
    stats = probe.call("GetProfileStats", start=None, end=None)
    assert stats["dataIngested"]
    assert int(stats["oldestProfileTime"]) <= probe.now_ms <= int(stats["newestProfileTime"])
