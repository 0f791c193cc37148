"""The uploader's pauses."""

from phlareweb.agent.delivery.pacing import UploadPacer


def attempt(pacer, needs_retry, seconds):
    pacer.start_attempt()
    return pacer.end_attempt(needs_retry, seconds)


def test_quick_failures_back_off_exponentially():
    pacer = UploadPacer()
    assert [attempt(pacer, True, 0.001) for _ in range(8)] == [0.25, 0.5, 1, 2, 4, 8, 10, 10]


def test_a_backlog_is_paced_by_the_response_time():
    pacer = UploadPacer()
    for _ in range(10):
        pacer.add_request()
    assert attempt(pacer, True, 4) == 10
    assert [attempt(pacer, False, seconds) for seconds in (2, 0.01)] == [8, 0.04]


def test_a_burst_of_new_requests_is_sent_without_a_pause_over_a_slow_link():
    pacer = UploadPacer()
    attempt(pacer, True, 1)
    for _ in range(16):
        pacer.add_request()
    assert [attempt(pacer, False, 1) for _ in range(16)] == [0] * 15 + [4]
