"""Prometheus remote write requests are decoded into columns; other input is rejected with a message."""

import contextlib
import random

import numpy as np
import pytest

from ingest.metrics.remote_write import read_version_1, read_version_2, unpack_snappy
from ingest.metrics.sent_samples import Exemplar, Metadata, SentSamples
from ingest.profiles.formats.message_fields import MalformedMessageError
from ingest.profiles.reasons import Reason, Rejection
from tests.support.writing.remote_write import RECORDED, Request2, exemplar, field, series, snappy, varint

STALE = float(np.uint64(0x7FF0_0000_0000_0002).view(np.float64))


def read(message: bytes) -> SentSamples:
    found = read_version_1(message)
    assert isinstance(found, SentSamples)
    return found


def read_2(request: Request2) -> SentSamples:
    found = read_version_2(request.encoded())
    assert isinstance(found, SentSamples)
    return found


def labels_of(found: SentSamples) -> list[dict[str, str]]:
    return [dict(found.labels_of(key)) for key in found.keys]


def test_recorded_prometheus_request_is_decoded() -> None:
    raw = unpack_snappy(RECORDED.read_bytes(), 1 << 20)
    assert isinstance(raw, bytes)
    found = read(raw)
    assert (len(found.keys), len(found.times_ms), found.offsets[-1]) == (500, 500, 500)
    labels = labels_of(found)
    assert {one["job"] for one in labels} == {"prometheus"}
    assert len(set(found.keys)) == len(set(map(found.labels_of, found.keys))) == 378
    row = [one["__name__"] for one in labels].index("prometheus_build_info")
    assert (labels[row]["version"], found.values[row]) == ("2.42.0+ds", 1.0)


def test_samples_of_a_series_keep_their_order_and_every_bit_of_their_values() -> None:
    points = [(5, 1.5), (-3, -0.0), (2**62, float("inf")), (0, STALE)]
    message = series({"__name__": "a"}, points) + field(3, field(2, b"a")) + series({"__name__": "b", "x": ""}, [])
    again = Request2().add({"__name__": "a"}, points).add({"__name__": "b", "x": ""}, [])
    for found in (read(message), read_2(again)):
        assert found.times_ms.tolist() == [time_ms for time_ms, _ in points]
        assert found.values.view(np.uint64).tolist() == [np.float64(v).view(np.uint64) for _, v in points]
        assert found.offsets.tolist() == [0, 4, 4]
        assert labels_of(found)[1] == {"__name__": "b"}, "a label without a value is none"


def test_exemplars_come_from_all_parts_of_a_request() -> None:
    one = [series({"__name__": "a"}, [(1, 1.0)], exemplar(f"t{row}", row, 0.5)) for row in range(50)]
    two = Request2()
    for row in range(50):
        two.add({"__name__": "a"}, [(1, 1.0)], more=two.exemplar(f"t{row}", row, 0.5))
    for found in (read(b"".join(one)), read_2(two)):
        assert found.exemplars == [Exemplar(row, (("trace_id", f"t{row}"),), row, 0.5) for row in range(0, 50, 3)]


def test_native_histograms_are_counted() -> None:
    found = read(series({"__name__": "a"}, [(1, 1.0)], field(4, b"\x08\x01")))
    again = read_2(Request2().add({"__name__": "a"}, [(1, 1.0)], more=field(3, b"\x08\x01")))
    assert [count for _, count in (*found.refused, *again.refused)] == [1, 1]


def test_version_2_has_metadata_per_series() -> None:
    request = Request2().add({"__name__": "up", "pod": "a" * 200}, [(1, 1.0)], 2, "Is it up?")
    request.add({"A": "before the name", "__name__": "up"}, [(1, 1.0)], 2, "Is it up?")
    for number in range(200):  # so that string references need two bytes
        request.add({"__name__": "took_bucket", "le": str(number)}, [(1, 1.0)], 3, "Seconds.")
    found = read_2(request.add({}, [(1, 1.0)]))
    assert labels_of(found)[:2] == [{"__name__": "up", "pod": "a" * 200}, {"A": "before the name", "__name__": "up"}]
    assert labels_of(found)[-2:] == [{"__name__": "took_bucket", "le": "199"}, {}]
    assert found.metadata == [Metadata("up", "gauge", "Is it up?", ""), Metadata("took", "histogram", "Seconds.", "")]


def test_metadata_that_is_not_valid_text_is_dropped() -> None:
    about = field(5, b"\x08\x01\x18" + varint(-1))
    found = read_version_2(
        field(4, b"") + field(4, b"__name__") + field(4, b"a") + field(5, field(1, b"\x01\x02") + about)
    )
    assert isinstance(found, SentSamples)
    assert (labels_of(found), found.metadata) == ([{"__name__": "a"}], [])


def test_damage_is_rejected_whatever_it_is() -> None:
    message = series({"__name__": "a", "pod": "b"}, [(1, 1.0), (2, 2.0)], exemplar("t", 1, 1.0))
    second = Request2()
    again = second.add({"__name__": "a"}, [(1, 1.0)], 1, "c", second.exemplar("t", 1, 1.0)).encoded()
    chance = random.Random(3)
    for read_version, whole in ((read_version_1, message), (read_version_2, again)):
        for end in range(len(whole) - 30, len(whole)):
            assert isinstance(read_version(whole[:end]), Rejection)
        for _ in range(1000):  # a damaged request may decode differently, but must not be read past its end
            spoiled = bytearray(whole)
            spoiled[chance.randrange(len(whole))] = chance.randrange(256)
            found = read_version(bytes(spoiled))
            if isinstance(found, SentSamples):
                with contextlib.suppress(MalformedMessageError):
                    labels_of(found)


@pytest.mark.parametrize(
    "message",
    [
        field(5, field(1, b"\x00\x00")),
        field(4, b"") + field(5, field(1, b"\x00")),
        field(4, b"") + field(5, field(1, b"\x00\x01")),
        field(4, b"") + field(5, field(1, b"\x00\x80")),
        field(4, b"a\xffb") + field(5, field(1, b"\x00\x00")),
        field(4, b"a" * 60_000) + field(5, field(1, bytes(4000))),
    ],
    ids=["no texts", "a name alone", "no such text", "half a number", "no UTF-8", "more labels than memory"],
)
def test_invalid_label_symbols_are_rejected(message: bytes) -> None:
    found = read_version_2(message)
    assert isinstance(found, Rejection)
    assert found.reason is Reason.BAD_REQUEST


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (b"", Reason.BAD_REQUEST),
        (b"\xff\xff\xff\xff\xff\xff", Reason.BAD_REQUEST),
        (snappy(b"x" * 100)[:-3], Reason.BAD_REQUEST),
        (b"\x80\x07no data", Reason.BAD_REQUEST),
        (snappy(bytes(1001)), Reason.DECOMPRESSED_TOO_LARGE),
    ],
)
def test_a_body_that_is_no_snappy_or_too_large_is_rejected(body: bytes, reason: Reason) -> None:
    found = unpack_snappy(body, 1000)
    assert isinstance(found, Rejection)
    assert found.reason is reason


def test_snappy_is_decompressed() -> None:
    assert unpack_snappy(snappy(b"ab" * 400), 1000) == b"ab" * 400
