"""Profile type ids are read and written as Grafana and the agents know them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.labels.profile_type import MAX_ID_BYTES, parse_profile_type
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.profiles.profile_type import ProfileType, profile_type_id


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param(
            "process_cpu:cpu:nanoseconds:cpu:nanoseconds",
            ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds"),
            id="five parts",
        ),
        pytest.param(
            "offcpu:offcpu:nanoseconds::", ProfileType("offcpu", "offcpu", "nanoseconds", "", ""), id="without a period"
        ),
        pytest.param(
            "memory:alloc_space:bytes:space:bytes:delta",
            ProfileType("memory", "alloc_space", "bytes", "space", "bytes"),
            id="a sixth part is ignored",
        ),
    ],
)
def test_an_id_is_read(text: str, expected: ProfileType) -> None:
    assert parse_profile_type(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("", id="empty"),
        pytest.param("process_cpu", id="one part"),
        pytest.param("a:b:c:d", id="four parts"),
        pytest.param("a:b:c:d:e:delta:g", id="seven parts"),
        pytest.param(":cpu:nanoseconds:cpu:nanoseconds", id="no name"),
        pytest.param("process_cpu::nanoseconds:cpu:nanoseconds", id="no type"),
        pytest.param("process_cpu:cpu::cpu:nanoseconds", id="no unit"),
        pytest.param("a" * MAX_ID_BYTES + ":b:c:d:e", id="far too long"),
    ],
)
def test_anything_else_is_rejected(text: str) -> None:
    found = parse_profile_type(text)
    assert isinstance(found, Rejection)
    assert found.reason == Reason.BAD_REQUEST
    assert len(found.message) < 500


def test_the_id_of_a_type_without_period_ends_in_two_colons() -> None:
    assert profile_type_id("offcpu", "offcpu", "nanoseconds", "", "") == "offcpu:offcpu:nanoseconds::"


part = st.text(st.characters(exclude_characters=":", exclude_categories=["Cs"]), min_size=1, max_size=20)


@given(st.builds(ProfileType, part, part, part, part | st.just(""), part | st.just("")))
def test_every_id_that_is_written_is_read_back(profile_type: ProfileType) -> None:
    assert parse_profile_type(profile_type.id) == profile_type


@pytest.mark.parametrize(
    ("levels", "expected"),
    [
        pytest.param("inuse_space inuse_objects goroutine threadcreate", True, id="Go"),
        pytest.param("alloc_space alloc_objects cpu samples contentions delay", False, id="Go, what is added up"),
        pytest.param("goroutines live", True, id="by the name of the application"),
        pytest.param("objects space", True, id="V8 and gperftools"),
        pytest.param("heap-live-size heap-live-samples heap-space inuse-space", True, id="Ruby, Python and .NET"),
        pytest.param("alloc_in_new_tlab_bytes wall off_cpu malloc_bytes exceptions lock_count", False, id="others"),
    ],
)
def test_the_sample_type_identifies_gauges(levels: str, expected: bool) -> None:
    assert {ProfileType("any", one, "any", "", "").is_gauge for one in levels.split()} == {expected}
