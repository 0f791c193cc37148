"""Request garbage does not pile up. A push creates no reference cycles, and other requests' cycles are
collected soon.
"""

import gc
import weakref
from collections.abc import Iterator

import pytest
from django.core.handlers.wsgi import WSGIHandler

from ingest.api.push_application import PushApplication
from ingest.wiring import processes
from tests.support.profiles.pprof import pprof
from tests.support.site.api_site import Site
from tests.support.site.push_application import short_way
from tests.support.site.push_requests import PUSH, push_request

#: Simulates the loaded application: many times more objects than recent requests can leave.
LOADED_OBJECTS = 200_000
#: The approximate size of the request, view and session of a REST push.
OBJECTS_A_REQUEST = 100
#: Two full collections are at most this far apart.
REQUESTS_BETWEEN_COLLECTIONS = 10_000


class Exchange:
    """A request and all that refers to it, in cycles."""

    def __init__(self) -> None:
        self.parts = [[self] for _ in range(OBJECTS_A_REQUEST)]


@pytest.fixture
def frozen() -> Iterator[None]:
    """A process that has loaded what it needs."""
    thresholds = gc.get_threshold()
    loaded = [[] for _ in range(LOADED_OBJECTS)]
    processes.freeze_loaded_objects()
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)
        gc.unfreeze()
    assert len(loaded) == LOADED_OBJECTS


def under_way_while_others_were_collected() -> weakref.ref[Exchange]:
    """Return a finished request that only a full collection can free."""
    exchange = Exchange()
    gc.collect(1)
    return weakref.ref(exchange)


@pytest.mark.usefixtures("frozen")
def test_requests_that_survived_a_young_generation_gc_are_freed_after_more_requests() -> None:
    for _ in range(3):
        ended = under_way_while_others_were_collected()
        assert ended() is not None
        for _ in range(REQUESTS_BETWEEN_COLLECTIONS):
            Exchange()
            if ended() is None:
                break
        assert ended() is None


def test_a_push_leaves_no_reference_cycles(site: Site) -> None:
    endpoint = PushApplication(WSGIHandler())
    body = push_request(pprof()).SerializeToString()

    def push() -> None:
        assert short_way("POST", f"/{PUSH}", body, "application/proto", endpoint)[0] == 200

    push()  # creates the one-time objects
    gc.collect()
    gc.disable()
    try:
        for _ in range(20):
            push()
        assert gc.collect() == 0
    finally:
        gc.enable()
    assert len(site.distributor.pushes) == 21
