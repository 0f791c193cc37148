"""JFR recordings through ``/ingest``, raw and as the form of the agent, up to the rows that are stored."""

import gzip
from collections import Counter
from pathlib import Path

import pytest

from tests.support.formats.jfr.recording_writer import write_chunk
from tests.support.site.api_site import Site
from tests.support.site.ingest_requests import FORM, form, ingest

FOLDER = Path(__file__).parents[2] / "unit" / "profiles" / "formats" / "jfr" / "recordings"
PACKED = (FOLDER / "agent.jfr.gz").read_bytes()
PLAIN = gzip.decompress(PACKED)
LABELS = (FOLDER / "agent.labels").read_bytes()
NAME = "java-app{region=eu-west,otel.scope.name=com.grafana.pyroscope/java}"

#: The sum of the recording's values for each profile type and period type.
SUMS = {
    "process_cpu:cpu:nanoseconds:cpu:nanoseconds": 118 * 10_000_000,
    "memory:alloc_in_new_tlab_objects:count:space:bytes": 316,
    "memory:alloc_in_new_tlab_bytes:bytes:space:bytes": 1_325_400_064,
    "mutex:contentions:count:mutex:count": 5,
    "mutex:delay:nanoseconds:mutex:count": 40_159_456,
    "block:contentions:count:block:count": 11,
    "block:delay:nanoseconds:block:count": 19_012_539,
}


def sums(site: Site) -> dict[str, int]:
    found: Counter[str] = Counter()
    for row in site.distributor.rows:
        found[dict(row.labels)["__profile_type__"]] += sum(row.stacks.values())
    return dict(found)


@pytest.mark.parametrize(
    ("body", "content_type"),
    [
        pytest.param(PLAIN, "", id="raw"),
        pytest.param(PACKED, "application/octet-stream", id="raw and gzipped"),
        pytest.param(form(("jfr", PLAIN)), FORM, id="a form without labels"),
        pytest.param(form(("jfr", PACKED), ("labels", gzip.compress(LABELS))), FORM, id="the form of the agent"),
        pytest.param(form(("labels", LABELS), ("jfr", PACKED)), FORM, id="the labels first"),
    ],
)
def test_a_recording_is_stored_with_every_type_and_sum(site: Site, body: bytes, content_type: str) -> None:
    response = ingest(site, body, content_type, name=NAME, format="jfr", spyName="javaspy", sampleRate="100")

    assert (response.status_code, response.content) == (200, b"")
    assert sums(site) == SUMS
    [(_, series)] = site.distributor.pushes
    assert Counter(dict(one.labels)["__name__"] for one in series) == {
        "process_cpu": 1,
        "memory": 1,
        "mutex": 1,
        "block": 1,
    }
    for one in series:
        assert dict(one.labels) | {"__name__": ""} == {
            "__name__": "", "service_name": "java-app", "region": "eu-west", "pyroscope_spy": "javaspy",
            "otel.scope.name": "com.grafana.pyroscope/java", "jfr_event": "itimer", "__delta__": "false",
        }  # fmt: skip


def test_a_recording_of_an_idle_program_is_reported_as_empty(site: Site) -> None:
    response = ingest(site, write_chunk([]), "", name=NAME, format="jfr")

    assert response.status_code == 200
    assert len(site.distributor.pushes) == 1
    assert site.distributor.rows == []


@pytest.mark.parametrize(
    ("body", "content_type", "message"),
    [
        (PLAIN[:-1], "", f"the chunk at byte 0 says it has {len(PLAIN)} bytes"),
        (form(("labels", LABELS)), FORM, "the form has no part named jfr"),
        (form(("jfr", PACKED), ("labels", b"\x0b")), FORM, "not a LabelsSnapshot message"),
        (PACKED[:-1], "", "gzip data is cut off"),
    ],
)
def test_an_unreadable_recording_is_422_with_the_error_and_its_position(
    site: Site, body: bytes, content_type: str, message: str
) -> None:
    response = ingest(site, body, content_type, name=NAME, format="jfr")

    assert response.status_code == 422
    assert message in response.json()["message"]
    assert site.distributor.rows == []
