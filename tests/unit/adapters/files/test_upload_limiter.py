"""Large bodies are received a few at a time."""

import threading

from ingest.adapters.files.upload_limiter import InflightUploadLimiter
from tests.support.waiting import wait_for


def test_upload_waits_for_free_capacity() -> None:
    room = InflightUploadLimiter(100, 10, 20.0)
    received: list[bool] = []

    def receive() -> None:
        with room.reserve(60) as has_room:
            received.append(has_room)

    with room.reserve(60) as first:
        assert first
        waiting = threading.Thread(target=receive)
        waiting.start()
        wait_for(lambda: room._requests == 2, "the second waits")
        with room.reserve(40) as small:
            assert small, "what fits does not wait for what does not"
        assert received == []
    waiting.join()
    assert received == [True]


def test_waiting_for_capacity_times_out() -> None:
    room = InflightUploadLimiter(100, 10, 0.0)
    with room.reserve(60), room.reserve(60) as second:
        assert not second
    with room.reserve(60) as third:
        assert third


def test_upload_larger_than_the_budget_gets_the_whole_budget() -> None:
    room = InflightUploadLimiter(100, 10, 0.0)
    with room.reserve(1000) as large, room.reserve(1) as small:
        assert (large, small) == (True, False)


def test_number_of_waiting_uploads_is_bounded() -> None:
    room = InflightUploadLimiter(100, 1, 60.0)
    with room.reserve(1), room.reserve(1) as second:
        assert not second
