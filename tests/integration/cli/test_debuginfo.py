"""A stripped program profiled by OpenTelemetry shows addresses at first, and functions once debug information is
uploaded.
"""

import json
import time
from pathlib import Path

import pytest

from tests.support.clients.command_line import Run
from tests.support.cluster.cluster import Cluster
from tests.support.formats.native_programs import Program, program
from tests.support.formats.otlp.requests import Request
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

SELECTOR = '{service_name="native-shop"}'


def profile_of(made: Program) -> bytes:
    """Return a host profiler's request, which has file-relative addresses and no function names."""
    request = Request()
    build_id = request.attribute("process.executable.build_id.gnu", made.build_id)
    request.dictionary.mapping_table.add(
        memory_limit=1 << 24, filename_strindex=request.text(made.stripped.name), attribute_indices=[build_id]
    )
    profile = request.profile(
        period=("cpu", "nanoseconds", 10_000_000),
        resource={"service.name": "native-shop"},
        time_ns=time.time_ns(),
        duration_ns=1_000_000_000,
    )
    stack = request.stack(request.location(mapping=1, address=made.address))
    profile.samples.add(stack_index=stack, values=[3])
    encoded: bytes = request.message.SerializeToString()
    return encoded


@pytest.mark.parametrize("source", ["shop.cpp", "shop.rs"])
def test_symbolization_also_applies_to_profiles_stored_earlier(
    cluster: Cluster, phlare: Run, source: str, tmp_path: Path
) -> None:
    made = program(source)
    headers = {"Content-Type": "application/x-protobuf"}
    assert cluster.request("POST", "/v1development/profiles", profile_of(made), headers)[:2] == (200, b"")

    def functions() -> set[str]:
        output = phlare("top", SELECTOR, "--json")
        return {one["name"] for one in json.loads(output.stdout)["functions"]} if output.returncode == 0 else set()

    address = f"{made.stripped.name}+{made.address:#x}"
    wait_for(lambda: address in functions(), "the address is drawn")
    listed = json.loads(phlare("debuginfo", "list", "--json").stdout)["binaries"]
    assert (made.build_id, "wanted") in {(one["build_id"], one["state"]) for one in listed}

    failed = phlare("debuginfo", "upload", str(made.stripped))
    assert (failed.returncode, "stripped" in failed.stderr) == (1, True), failed.stderr
    uploaded = phlare("debuginfo", "upload", str(made.whole))
    assert (uploaded.returncode, uploaded.stderr) == (0, "")
    assert "are now symbolized" in uploaded.stdout

    found = functions()
    assert address not in found
    assert any("load_prices" in name for name in found), found
    assert any("add" in name for name in found), "the function that was inlined"
