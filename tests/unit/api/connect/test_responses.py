"""Hand-encoded responses match what the protobuf runtime writes and reads."""

import msgspec
import pytest
from google.protobuf import json_format

from ingest.api.connect.responses import SeriesBody, TimelineBody
from ingest.api.proto import querier_pb2
from ingest.querier.types import TimeSeries

SERIES = [
    (),
    (("a", "1"), ("b.c", "2")),
    (("a", "1"), ("b.c", "3")),
    (("a", ""), ("é", '"<&\n')),
    (("long", "x" * 300),),
]


@pytest.mark.parametrize(
    ("shown", "sets"),
    [({"a", "b.c", "é", "long"}, [dict(one) for one in SERIES]), ({"a"}, [{}, {"a": "1"}, {"a": ""}])],
    ids=["all names", "names that a client can show"],
)
def test_a_list_of_series_has_each_label_set_once(shown: set[str], sets: list[dict[str, str]]) -> None:
    body = SeriesBody(SERIES, frozenset(shown))
    message = querier_pb2.SeriesResponse.FromString(body.proto())
    assert [{pair.name: pair.value for pair in one.labels} for one in message.labels_set] == sets
    assert msgspec.json.decode(body.json()) == json_format.MessageToDict(message)


def test_no_series_are_the_empty_message() -> None:
    body = SeriesBody([], frozenset())
    assert (body.proto(), body.json()) == (b"", b"{}")


@pytest.mark.parametrize("count", [0, len(SERIES)])
def test_the_json_of_a_timeline_is_canonical(count: int) -> None:
    lines = [
        TimeSeries(labels, [-5, 0, 2**62][:size], [0.0, 0.1, 1e21][:size])
        for size, labels in zip((3, 0, 1, 2, 3), SERIES, strict=True)
    ]
    body = TimelineBody(lines[:count])
    message = querier_pb2.SelectSeriesResponse.FromString(body.proto())
    assert len(message.series) == count
    assert msgspec.json.decode(body.json()) == json_format.MessageToDict(message)
