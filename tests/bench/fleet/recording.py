"""Records the uploads of one real worker, and rewrites them as uploads of other processes at other times."""

from __future__ import annotations

import copy
import gzip
import itertools
import os
import random
import re
import subprocess
import sys
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import numpy as np
from isal import igzip

from phlareweb.common.profiles.call_types import FAILURES
from phlareweb.common.profiles.process_state import HEARTBEATS
from phlareweb.common.proto import profile_pb2, push_pb2
from tests.bench.load import with_head
from tests.bench.size import sized
from tests.support.cluster.cluster import free_port
from tests.support.profiles.pprof_model import number
from tests.support.waiting import wait_for

UPLOAD_SECONDS = 10
_REQUESTS_PER_SECOND = 10
_ROUTES = 50
#: A span or trace id in the string table, after its tag and length.
_ID = re.compile(rb"\x32(?:\x10[0-9a-f]{16}|\x20[0-9a-f]{32})")


def record(folder: Path, phlare: Path, seconds: int, with_tracing: bool) -> None:
    """Save each upload of a gunicorn worker in ``folder``."""

    class Sink(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            (folder / f"{time.time_ns()}.bin").write_bytes(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response_only(200)
            self.end_headers()

    folder.mkdir(parents=True)
    address = f"127.0.0.1:{free_port()}"
    with HTTPServer(("127.0.0.1", 0), Sink) as sink:
        threading.Thread(target=sink.serve_forever, daemon=True).start()
        command = [phlare, "run", "--url", f"http://127.0.0.1:{sink.server_port}", "--", *gunicorn_command(address)]
        environment = os.environ | {"TRACING": str(int(with_tracing)), "PHLARE_AGENT_SQL": "1"}
        environment["PHLARE_AGENT_UPLOAD_SECONDS"] = str(sized(UPLOAD_SECONDS, 1))
        with subprocess.Popen(command, cwd=folder, env=environment) as server:
            try:
                wait_for(lambda: send_requests(address, 1, 1) > 0, "the application responds")
                send_requests(address, seconds, _REQUESTS_PER_SECOND)
            finally:
                server.terminate()
        sink.shutdown()


def gunicorn_command(address: str) -> list[str]:
    """Return the command that serves the application."""
    options = ["--bind", address, "--threads=4", f"--pythonpath={Path(__file__).parent}"]
    return [sys.executable, "-m", "gunicorn", *options, "store_app"]


def send_requests(address: str, seconds: int, per_second: int) -> int:
    """Send requests at random times, on routes of Zipf popularity. Return how many succeeded."""
    rng, weights, responses = random.Random(1), [1 / (rank + 1) for rank in range(_ROUTES)], []
    with ThreadPoolExecutor(8) as clients:
        for route in rng.choices(range(_ROUTES), weights, k=seconds * per_second):
            responses.append(clients.submit(_get, f"http://{address}/shelves/{route}/{rng.randrange(200)}/"))
            time.sleep(rng.expovariate(per_second))
    return sum(one.exception() is None for one in responses)


def _get(url: str) -> None:
    with urllib.request.urlopen(url, timeout=30) as response:
        response.read()


class Upload:
    """The profiles that the worker sent in one upload. Heartbeats come from its parent, and are optional."""

    def __init__(self, body: bytes, with_heartbeats: bool = False) -> None:
        sent = [
            ({label.name: label.value for label in series.labels}, gzip.decompress(series.samples[0].raw_profile))
            for series in push_pb2.PushRequest.FromString(body).series
        ]
        worker = next(labels["process"] for labels, _ in sent if labels["__name__"] == "calls")
        self._profiles = []
        self.cpu_ns: Counter[str] = Counter()  #: by route
        self.calls = 0
        ids: dict[bytes, int] = {}
        for labels, raw in sent:
            if labels["process"] != worker and not (with_heartbeats and labels["__name__"] == HEARTBEATS.name):
                continue
            profile = profile_pb2.Profile.FromString(raw)
            self._count(labels["__name__"], profile)
            profile.time_nanos, profile.duration_nanos = 0, UPLOAD_SECONDS * 10**9
            raw = profile.SerializeToString()
            digits = [
                (match.start() + 2 + at, 32 * ids.setdefault(match[0], len(ids)) + at)
                for match in _ID.finditer(raw)
                for at in range(len(match[0]) - 2)
            ]
            self._profiles.append((labels["__name__"], raw, *np.array(digits, np.int64).reshape(-1, 2).T.copy()))
        self._id_count = len(ids)

    def _count(self, name: str, profile: profile_pb2.Profile) -> None:
        texts = profile.string_table
        for sample in profile.sample:
            if name == "process_cpu":
                route = next((texts[one.str] for one in sample.label if texts[one.key] == "route"), "")
                self.cpu_ns[route] += sample.value[0]
            self.calls += sample.value[0] * (name == "calls")

    def failing(self) -> Upload:
        """Return the same upload, in which every call has failed."""
        raw, *ids = next(profile[1:] for profile in self._profiles if profile[0] == "calls")
        profile = profile_pb2.Profile.FromString(raw)
        profile.string_table.append(FAILURES.sample_type)
        profile.sample_type[0].type = len(profile.string_table) - 1
        del profile.sample_type[1:]
        for sample in profile.sample:
            del sample.value[1:]
        failing = copy.copy(self)
        failing._profiles = [*self._profiles, (FAILURES.name, profile.SerializeToString(), *ids)]
        return failing

    def body(self, labels: Mapping[str, str], time_ns: int, renamed: Mapping[str, str]) -> bytes:
        """Return a push request with these labels and this timestamp, and with new span and trace ids.

        ``renamed`` maps parts of the profiles' strings to replacements of the same length.
        """
        digits = np.frombuffer(os.urandom(16 * self._id_count).hex().encode(), np.uint8)
        request = push_pb2.PushRequest()
        shared = [{"name": name, "value": value} for name, value in sorted(labels.items())]
        for name, raw, target, source in self._profiles:
            message = bytearray(raw + number(9, time_ns))
            np.frombuffer(message, np.uint8)[target] = digits[source]
            for old, new in renamed.items():
                message = message.replace(old.encode(), new.encode())
            series = request.series.add(labels=[{"name": "__name__", "value": name}, *shared])
            series.samples.add(raw_profile=igzip.compress(message, 1))
        return request.SerializeToString()


def load(folder: Path, with_heartbeats: bool = False) -> list[Upload]:
    """Return the recorded uploads, without those of the worker's start and exit."""
    bodies = (path.read_bytes() for path in sorted(folder.glob("*.bin")))
    return [Upload(body, with_heartbeats) for body in list(filter(_has_calls, bodies))[2:-2]]


def fleet_requests(uploads: Sequence[Upload], workers: int) -> Iterator[bytes]:
    """Yield HTTP requests with the uploads of all workers in turn. Twenty workers, a service, share one encoding."""
    services = itertools.cycle(range(workers // 20))
    for upload, service in zip(itertools.cycle(uploads), services, strict=False):
        request = with_head(upload.body({"service_name": f"store{service}", "pod": "worker-##"}, time.time_ns(), {}))
        for worker in range(20):
            yield request.replace(b"worker-##", b"worker-%02d" % worker)


def _has_calls(body: bytes) -> bool:
    return any(
        label.value == "calls" for series in push_pb2.PushRequest.FromString(body).series for label in series.labels
    )
