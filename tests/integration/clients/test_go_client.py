"""The unmodified client library of profilecli and Grafana's data source sends every request that those two send.

The library uses Connect, gRPC-Web and gRPC. ``make profilecli`` runs profilecli itself, which cannot be built from a
registry.
"""

import gzip
import json
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from google.protobuf import json_format

from phlareweb.common.proto import profile_pb2
from tests.support.clients.toolchains import go_program
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS

pytestmark = [pytest.mark.integration, pytest.mark.release]

HERE = Path(__file__).parent
RECORDING = HERE.parents[2] / "ingest" / "demo" / "recordings" / "go_cpu_1.pb.gz"
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
SPAN, TRACE = "9a517183f26a089d", "7c9e66797425440de944be07fc1f90ae"


@dataclass(frozen=True)
class ClientRun:
    """The pushed profile, its service, and all responses by name."""

    service: str
    pushed: profile_pb2.Profile
    responses: dict[str, Any]

    @property
    def values(self) -> list[int]:
        """The CPU value of each sample; the first sample has the span and the trace."""
        names = [self.pushed.string_table[one.type] for one in self.pushed.sample_type]
        column = names.index("cpu")
        return [sample.value[column] for sample in self.pushed.sample]

    @property
    def total(self) -> int:
        """The sum of the CPU values."""
        return sum(self.values)


@pytest.fixture(scope="module", params=["connect", "grpcweb", "grpc"])
def client_run(
    shared_cluster: Cluster, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> ClientRun:
    """Push a recorded profile with the current time, and run every query on it."""
    program = go_program(HERE / "go_querier")
    profile = profile_pb2.Profile.FromString(gzip.decompress(RECORDING.read_bytes()))
    profile.time_nanos = time.time_ns()
    link(profile)
    file = tmp_path_factory.mktemp("profile") / "cpu.pb.gz"
    file.write_bytes(gzip.compress(profile.SerializeToString()))
    service = f"asked-by-{request.param}"
    port = shared_cluster.grpc_port if request.param == "grpc" else shared_cluster.port
    done = subprocess.run(
        [str(program), f"http://127.0.0.1:{port}", request.param, str(file), service],
        capture_output=True, text=True, timeout=HANG_SECONDS, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr[-4000:]
    return ClientRun(service, profile, json.loads(done.stdout))


def link(profile: profile_pb2.Profile) -> None:
    """Give the first sample a span and a trace."""
    for name, value in (("span_id", SPAN), ("trace_id", TRACE)):
        at = len(profile.string_table)
        profile.string_table.extend((name, value))
        profile.sample[0].label.add(key=at, str=at + 1)


def value_of(profile: dict[str, Any]) -> int:
    """Return the sum of the values of a pprof message in JSON."""
    parsed = json_format.ParseDict(profile, profile_pb2.Profile())
    return sum(sample.value[0] for sample in parsed.sample)


def test_only_unsupported_requests_are_rejected(client_run: ClientRun) -> None:
    rejected = {name: response["code"] for name, response in client_run.responses.items() if "error" in response}
    assert rejected == {"async": "unimplemented"}


def test_health_check_types_labels_and_series_are_correct(client_run: ClientRun) -> None:
    responses = client_run.responses
    assert responses["health"] == {}
    assert CPU in {one["ID"] for one in responses["types"]["profileTypes"]}
    assert {"service_name", "__profile_type__"} <= set(responses["names"]["names"])
    assert responses["values"] == {"names": [client_run.service]}
    labels = [{one["name"]: one["value"] for one in found["labels"]} for found in responses["series"]["labelsSet"]]
    assert {"service_name": client_run.service, "__profile_type__": CPU} in labels


def test_every_format_has_the_full_total(client_run: ClientRun) -> None:
    responses = client_run.responses
    assert int(responses["flamegraph"]["flamegraph"]["total"]) == client_run.total
    assert value_of(responses["pprof"]["pprof"]["profile"]) == value_of(responses["profile"]) == client_run.total
    assert responses["tree"]["tree"]
    assert responses["dot"]["dot"].startswith("digraph")
    diff = responses["diff"]["flamegraph"]
    assert (int(diff["leftTicks"]), int(diff["rightTicks"])) == (client_run.total, client_run.total)


def test_a_pgo_profile_has_few_frames_and_the_full_total(client_run: ClientRun) -> None:
    profile = json_format.ParseDict(client_run.responses["go-pgo"]["pprof"]["profile"], profile_pb2.Profile())
    assert sum(sample.value[0] for sample in profile.sample) == client_run.total
    assert max(len(sample.location_id) for sample in profile.sample) <= 5
    leaves = {sample.location_id[0] for sample in profile.sample}
    assert {one.line[0].line for one in profile.location if one.id in leaves and one.line} == {0}


def test_a_call_site_a_span_and_a_trace_filter_the_result(client_run: ClientRun) -> None:
    below = int(client_run.responses["call-site"]["flamegraph"]["total"])
    assert 0 < below < client_run.total
    for name in ("span", "span-profile", "trace"):
        assert int(client_run.responses[name]["flamegraph"]["total"]) == client_run.values[0], name


def test_a_span_exemplar_has_the_span_and_trace_ids(client_run: ClientRun) -> None:
    points = [point for line in client_run.responses["span-exemplars"]["series"] for point in line["points"]]
    (exemplar,) = [one for point in points for one in point.get("exemplars", [])]
    assert (exemplar["spanId"], exemplar["traceId"], int(exemplar["value"])) == (SPAN, TRACE, client_run.values[0])


def test_timeline_exemplar_and_heatmap_match_the_profile(client_run: ClientRun) -> None:
    (line,) = client_run.responses["top"]["series"]
    assert sum(point["value"] for point in line["points"]) == client_run.total
    exemplars = [one for point in line["points"] for one in point["exemplars"]]
    assert all(len(one["profileId"]) == 36 and int(one["value"]) <= client_run.total for one in exemplars)
    slots = [slot for line in client_run.responses["heatmap"]["series"] for slot in line["slots"]]
    assert sum(sum(slot["counts"]) for slot in slots) > 0


def test_statistics_and_cost_include_the_profile(client_run: ClientRun) -> None:
    stats = client_run.responses["stats"]
    assert stats["dataIngested"] is True
    assert (
        int(stats["oldestProfileTime"]) <= client_run.pushed.time_nanos // 1_000_000 <= int(stats["newestProfileTime"])
    )
    assert int(client_run.responses["cost"]["queryImpact"]["totalQueriedSeries"]) >= 1
