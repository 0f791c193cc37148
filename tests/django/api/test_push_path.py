"""The number of function calls in a push: a cost that, unlike a timing, does not depend on the machine."""

import gzip
import threading
import time
from collections.abc import Mapping
from io import BytesIO

from ingest.api.push_application import PushApplication
from ingest.distributor.ports import Batch, ReplicaSet
from ingest.distributor.rates import RateLimiter
from ingest.distributor.series import SeriesLimiter
from ingest.inbox.buffer import InboxBuffer
from ingest.profiles.record.acks import AckCode
from phlareweb.common.proto import profile_pb2
from tests.bench import load
from tests.support.profiles.pprof import pprof
from tests.support.singletons import override
from tests.support.site.fakes import default_settings
from tests.support.writing.buckets import Clock, MemoryRegistry, MemoryTokenBucketStore
from tests.support.writing.call_trace import traced_calls
from tests.support.writing.scripted_ingesters import ScriptedIngesters, always

#: Calls per additional replica: counting its ack, whatever the ack contains.
CALLS_A_COPY = 9
#: Calls for a profile of pyroscope-io with sample labels. The number of label sets makes no difference.
CALLS_WITH_LABELS = 109


class Pushes:
    """An application whose ingesters ack immediately, and the pushes of one series to it."""

    def __init__(self, copies: int) -> None:
        clock = Clock()
        target = ReplicaSet(tuple("abc"[:copies]), copies // 2)
        self.ingesters = ScriptedIngesters(always(*[AckCode.STORED] * copies), lambda placement: target)
        distributor = self.ingesters.distributor(
            now_ns=time.time_ns,
            rates=RateLimiter(MemoryTokenBucketStore(clock), clock),
            series=SeriesLimiter(MemoryRegistry(clock), clock),
        )
        self.parts = {
            "distributor": distributor,
            "inbox_buffer": InboxBuffer(lambda: 0),
            "tenant_settings": default_settings(),
        }
        self.application = PushApplication(lambda environ, start_response: [b""])

    def push(self, recorded: bytes = b"") -> None:
        """Push a current profile, as the web server would deliver it."""
        now = profile_pb2.Profile(time_nanos=time.time_ns(), duration_nanos=10**10)
        profile = (recorded or pprof()) + now.SerializeToString()
        _, body = load.request(load.labels(0), profile).split(b"\r\n\r\n", 1)
        environ = {
            "REQUEST_METHOD": "POST",
            "PATH_INFO": load.PUSH_PATH,
            "CONTENT_TYPE": "application/proto",
            "CONTENT_LENGTH": str(len(body)),
            "wsgi.input": BytesIO(body),
        }
        started: list[str] = []
        self.application(environ, lambda status, headers: started.append(status))
        assert started == ["200 OK"]


def calls_of_a_push(copies: int, recorded: bytes = b"") -> list[str]:
    """Return the calls that a push of a known series makes, from the WSGI entry to the response."""
    pushes = Pushes(copies)
    with override(**pushes.parts):
        for _ in range(3):
            pushes.push(recorded)
        with traced_calls() as calls:
            pushes.push(recorded)
    return calls


def test_known_sample_labels_are_not_recomputed() -> None:
    calls = calls_of_a_push(1, gzip.decompress(load.PROFILES["python"].read_bytes()))
    assert len(calls) < 1.1 * CALLS_WITH_LABELS, f"{len(calls)}\n" + "\n".join(calls)


def test_an_additional_replica_costs_the_distributor_only_an_ack() -> None:
    one, three = (calls_of_a_push(copies) for copies in (1, 3))
    assert len(three) - len(one) < 1.1 * 2 * CALLS_A_COPY, "\n".join(three)


def test_a_single_push_wakes_no_thread_on_its_way_to_the_ingesters() -> None:
    pushes, threads = Pushes(copies=3), set[int]()
    publish = pushes.ingesters.publish

    def watched(batch: Batch) -> Mapping[str, AckCode]:
        threads.add(threading.get_ident())
        return publish(batch)

    pushes.ingesters.publish = watched  # type: ignore[method-assign]
    before = threading.active_count()
    with override(**pushes.parts):
        pushes.push()
    assert (threads, threading.active_count()) == ({threading.get_ident()}, before)
