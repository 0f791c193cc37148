"""The fast path for ordinary profiles produces the same records as the slow path."""

import random
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import pytest

from ingest.profiles.fast_path import FastPathDecoder, FastPathProfile
from ingest.profiles.label_set_kernels import MAX_NAMES
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import PreparedProfile, inflate_profile, prepare_message
from ingest.profiles.record import record_columns
from ingest.profiles.stacks.columns import Labels
from tests.support.profiles.pprof_model import SERIES, Profile, Sample

NOW_NS = 1_700_000_000_000_000_000
ANY_TIME = Limits(reject_older_than_ns=0, reject_newer_than_ns=0)
RECORDINGS = Path(__file__).resolve().parents[3] / "ingest" / "demo" / "recordings"

#: Labels that also affect the stored profile, not only its series labels.
OF_SOURCE = (("service_git_ref", 'a "ref"'), ("service_repository", "https://example.org/shop"))
OF_GO = (("pyroscope_spy", "gospy"),)


def read(data: bytes, labels: Labels = SERIES, limits: Limits = ANY_TIME) -> FastPathProfile | None:
    return FastPathDecoder("alice", labels, limits).read(data, NOW_NS)


def assert_same_as_the_long_way(data: bytes, labels: Labels, limits: Limits = ANY_TIME) -> bool:
    """Compare the fields that a distributor uses on both paths; return whether the fast path accepted the profile."""
    direct = read(data, labels, limits)
    if direct is None:
        return False
    prepared = prepare_message(data, "alice", labels, limits, NOW_NS, as_label_sets=True)
    assert isinstance(prepared, PreparedProfile)
    for name in ("raw_bytes", "time_ns", "language", "dropped", "suspects", "rejected_groups", "damaged_text"):
        assert getattr(direct, name) == getattr(prepared, name)
    assert direct.label_sets == prepared.label_sets
    if direct.label_sets:
        assert direct.record("alice", NOW_NS, direct.groups) == prepared.record("alice", NOW_NS, prepared.groups)
        assert {one.profile_id for one in prepared.groups} == {one.profile_id for one in direct.groups}
        return True
    for name in ("labels", "sample_types", "period_type", "profile_id", "placement", "samples"):
        assert [getattr(one, name) for one in direct.groups] == [getattr(one, name) for one in prepared.groups]
    for some in (slice(None), slice(None, None, 2), slice(-1, None)):
        expected = prepared.record("alice", NOW_NS, prepared.groups[some])
        assert direct.record("alice", NOW_NS, direct.groups[some]) == expected
    return True


@pytest.mark.parametrize("more", [(), OF_SOURCE, OF_GO], ids=["plain", "source", "go"])
def test_recorded_profiles_become_the_same_records(more: Labels, corpus_dir: Path) -> None:
    recorded: Iterable[Path] = [*(corpus_dir / "pprof").iterdir(), *RECORDINGS.glob("*_1.pb.gz")]
    labels = tuple(sorted((*SERIES, *more)))
    messages = [inflate_profile(path.read_bytes(), ANY_TIME) for path in recorded]
    taken = [assert_same_as_the_long_way(data, labels) for data in messages if isinstance(data, bytes)]
    assert sum(taken) > 0.8 * len(taken) > 10


FRAMES = (("f", "a.py", 1), ("g", "a.py", 2))
GOOD = Profile([Sample(FRAMES, (1,)), Sample(FRAMES[1:], (2,))])


def test_ordinary_profile_takes_the_fast_path() -> None:
    assert assert_same_as_the_long_way(GOOD.encode(), SERIES)


def test_sample_labels_spans_and_traces_take_the_fast_path() -> None:
    chance = random.Random(4)
    values = {
        "route": ["/a", "/ü", "x" * 1500],
        "task": ["t"],
        "bytes": [7],
        "span_id": ["0" * 15 + "1", "f" * 16, "none"],
        "trace_id": ["a" * 32, "0" * 32],
    }
    for _ in range(200):
        used = chance.sample(sorted(values), chance.randrange(len(values) + 1))
        samples = [
            Sample(
                FRAMES[chance.randrange(2) :],
                (1 + chance.randrange(9), chance.randrange(2)),
                tuple((name, chance.choice(values[name])) for name in used if chance.random() < 0.6),
            )
            for _ in range(chance.randrange(1, 12))
        ]
        profile = Profile(samples, types=(("cpu-time", "nanoseconds"), ("a:b", "")))
        assert assert_same_as_the_long_way(profile.encode(), SERIES)


def with_labels(*sets: tuple[str, str]) -> bytes:
    return Profile([Sample(FRAMES, (1,), (pair,)) for pair in sets]).encode()


@pytest.mark.parametrize(
    "sets",
    [
        [(("z", "1"), ("a", "2"), ("ab", "3")), (("ab", "3"), ("z", "2"))],
        [(("a", "1"), ("a", "2")), (("b", "1"),)],
        [(("a", "1"), ("b", "")), (("b", "1"),), ()],
        [(("n" * 1100, "1"),), (("a", "1"),)],
        [(("a", "v" * 2100),), (("a", "1"),)],
        [(("service_name", "other"),), (("a", "1"),)],
        [(("not.a-name", "1"),), (("__name__", "1"), ("a", "1"))],
        [tuple((f"n{number}", "1") for number in range(40)), (("a", "1"),)],
        [((f"n{number}", "1"),) for number in range(MAX_NAMES + 1)],
    ],
    ids=[
        "unsorted",
        "repeated",
        "empty",
        "long name",
        "long value",
        "sender's",
        "invalid",
        "many labels",
        "many names",
    ],
)
def test_unusual_sample_labels_are_stored_as_on_the_slow_path(sets, request) -> None:
    data = Profile([Sample(FRAMES, (1 + at,), labels) for at, labels in enumerate(sets)]).encode()
    is_fast = assert_same_as_the_long_way(data, SERIES)
    assert is_fast == (request.node.callspec.id in ("unsorted", "repeated", "empty", "sender's", "invalid"))


def test_the_id_of_a_labelled_profile_depends_on_its_labels_but_not_on_their_order() -> None:
    def profile_id(*sets: tuple[str, str]) -> bytes:
        return read(with_labels(*sets)).groups[0].profile_id

    assert profile_id(("a", "1"), ("a", "2")) == profile_id(("a", "2"), ("a", "1"))
    assert profile_id(("a", "1"), ("a", "2")) != profile_id(("a", "1"), ("a", "3"))


def test_a_record_that_no_ingester_would_read_is_not_made(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_columns, "MAX_GROUPS", 19)
    direct = read(with_labels(*[("a", str(number)) for number in range(20)]))
    assert direct is not None
    with pytest.raises(record_columns.RecordError, match=r"too many groups \(20\)"):
        direct.record("alice", NOW_NS, direct.groups)


def test_rules_that_rename_labels_apply() -> None:
    limits = replace(ANY_TIME, ingestion_relabeling_rules='[{"action": "labeldrop", "regex": "a"}]')
    assert assert_same_as_the_long_way(with_labels(("a", "1"), ("b", "1")), SERIES, limits)
    assert read(with_labels(("a", "1"), ("a", "2")), SERIES, limits) is None  # which are one series now


@pytest.mark.parametrize(
    ("data", "limits"),
    [
        (b"\xff" * 50, ANY_TIME),
        (b"", ANY_TIME),
        (Profile([Sample(FRAMES * 2, (1,))]).encode(), replace(ANY_TIME, max_profile_stacktrace_depth=1)),
        (Profile([Sample(FRAMES, (0,))]).encode(), ANY_TIME),
        (with_labels(("a", "1"), ("a", "2")), replace(ANY_TIME, max_label_groups_per_profile=1)),
        (with_labels(("a", "1"), ("a", "x" * 3000)), ANY_TIME),
        (GOOD.encode(), replace(ANY_TIME, max_profile_size_bytes=10)),
        (GOOD.encode(), replace(ANY_TIME, max_profile_stacktrace_samples=1)),
        (GOOD.encode(), replace(ANY_TIME, max_profile_symbol_value_length=2)),
    ],
    ids=[
        "no profile",
        "nothing",
        "a deep stack",
        "only zeros",
        "too many groups",
        "a bad label",
        "too large",
        "too many samples",
        "long text",
    ],
)
def test_profile_that_needs_rejection_or_repair_takes_the_slow_path(data: bytes, limits: Limits) -> None:
    assert read(data, SERIES, limits) is None
