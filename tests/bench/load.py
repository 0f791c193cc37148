"""A load generator: ``python -m tests.bench.load`` pushes to a running server over many connections from one process.

It shares the machine with the server, so it is built to be cheap: raw sockets, one thread, and requests built before
the measurement starts. It talks to its parent process in lines: it prints ``ready``, waits for a line, prints
``measuring`` after the warm-up, and prints its figures as ``{...}`` at the end.
"""

from __future__ import annotations

import argparse
import gzip
import json
import os
import selectors
import socket
import sys
import time
import zlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from phlareweb.common.proto import profile_pb2, push_pb2

ROOT = Path(__file__).resolve().parents[2]
CORPUS = Path(os.environ.get("PHLARE_CORPUS_DIR") or ROOT.parent / "shared" / "corpus")
RECORDINGS = ROOT / "ingest" / "demo" / "recordings"
PUSH_PATH = "/push.v1.PusherService/Push"
SERVICES, PODS = 4, 64
_RECEIVE_BYTES = 1 << 16


def recorded_profile() -> Path:
    """Return the recorded Go CPU profile that is pushed."""
    found = CORPUS / "pprof" / "go_cpu.pb.gz"
    return found if found.is_file() else min(RECORDINGS.glob("go_cpu_*.pb.gz"))


#: The profiles to push: 11 kB from Go without sample labels, or 3 kB from pyroscope-io with four sample label sets.
PROFILES = {"go": recorded_profile(), "python": RECORDINGS / "python_cpu_1.5.0_4.pb.gz"}


def profiles(path: Path, first_time_ns: int) -> Iterator[bytes]:
    """Yield the profile repeatedly, each time with a different timestamp."""
    message = profile_pb2.Profile.FromString(gzip.decompress(path.read_bytes()))
    message.time_nanos = 0
    at = packed(message.SerializeToString())
    for number in range(1 << 62):
        yield at(first_time_ns + 1000 * number)


def packed(message: bytes) -> Callable[[int], bytes]:
    """Return a function that adds a timestamp to ``message`` and returns the profile as gzip.

    It compresses at best speed, as Go's profiler does. Everything but the timestamp is compressed only once, so a
    profile takes a tenth of a millisecond.
    """
    packer = zlib.compressobj(zlib.Z_BEST_SPEED, zlib.DEFLATED, 31)
    begin = packer.compress(message) + packer.flush(zlib.Z_SYNC_FLUSH)

    def at(time_ns: int) -> bytes:
        rest = packer.copy()
        # Concatenated protobuf messages are merged, so this one adds the time to the profile.
        time_alone = profile_pb2.Profile(time_nanos=time_ns).SerializeToString()
        return begin + rest.compress(time_alone) + rest.flush()

    return at


def requests(path: Path, first_time_ns: int, headers: str = "") -> Iterator[bytes]:
    """Yield HTTP requests that each push a profile of one of ``PODS`` pods. ``headers`` are extra header lines."""
    for number, profile in enumerate(profiles(path, first_time_ns)):
        yield request(labels(number % PODS), profile, headers)


def request(labels: Iterable[tuple[str, str]], profile: bytes, headers: str = "") -> bytes:
    """Return the HTTP request that pushes a profile with these labels."""
    body = push_pb2.PushRequest()
    series = body.series.add()
    for name, value in labels:
        series.labels.add(name=name, value=value)
    series.samples.add(raw_profile=profile)
    return with_head(body.SerializeToString(), headers)


def with_head(encoded: bytes, headers: str = "") -> bytes:
    """Return the HTTP request for an encoded push."""
    head = f"POST {PUSH_PATH} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/proto\r\n{headers}"
    return f"{head}Content-Length: {len(encoded)}\r\n\r\n".encode() + encoded


def labels(pod: int) -> list[tuple[str, str]]:
    """Return labels as an agent in a cluster attaches them."""
    service = f"checkout-{pod % SERVICES}"
    return [
        ("__name__", "process_cpu"),
        ("cluster", "production-eu-west"),
        ("container", "app"),
        ("namespace", "shop"),
        ("node", f"node-{pod % 13}"),
        ("pod", f"{service}-7f9c5d6b8-{pod:05d}"),
        ("service_git_ref", "9a8c1e4"),
        ("service_name", service),
    ]


class Connection:
    """One persistent connection with one request under way."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sent_at = 0.0
        self._received = b""

    def send(self, request: bytes, due_at: float = 0.0) -> None:
        """Send a request. Its latency is measured from ``due_at`` if given, otherwise from now."""
        self._received = b""
        self.sent_at = due_at or time.perf_counter()
        self.socket.sendall(request)

    def receive(self) -> int:
        """Read the available bytes. Return the status once the response is complete, otherwise 0. Raises
        ConnectionError.
        """
        data = self.socket.recv(_RECEIVE_BYTES)
        if not data:
            raise ConnectionError(f"the server at port {self.socket.getpeername()[1]} closed the connection")
        self._received += data
        head, end, body = self._received.partition(b"\r\n\r\n")
        if not end:
            return 0
        name = b"content-length:"
        at = head.lower().find(name)
        length = int(head[at + len(name) :].split(b"\r\n", 1)[0]) if at >= 0 else 0
        return int(head[9:12]) if len(body) >= length else 0


def run(
    port: int,
    connections: int,
    ready: Iterable[bytes],
    warm_seconds: float,
    seconds: float,
    on_measuring: Callable[[], None],
    a_second: float = 0.0,
) -> dict[str, Any]:
    """Push over all connections concurrently, each right after its previous response. Return counts and latencies (s).

    ``a_second`` sets a fixed, evenly spaced push rate. A push that finds no free connection is late, and its latency is
    measured from its due time. ``on_measuring`` is called after the warm-up.
    """
    selector = selectors.DefaultSelector()
    idle = [Connection(port) for _ in range(connections)]
    for connection in idle:
        selector.register(connection.socket, selectors.EVENT_READ, connection)
    latencies: list[float] = []
    statuses: dict[int, int] = {}
    following = iter(ready)
    now = due = time.perf_counter()
    begin = now + warm_seconds
    end = begin + seconds
    said = False
    while now < end or len(idle) < connections:
        while idle and due <= now < end:
            request = next(following, None)
            if request is None:
                end = now  # nothing left to push: the rest would be measured with fewer connections
                break
            idle.pop().send(request, due if a_second else 0.0)
            due += 1 / a_second if a_second else 0.0
        if now >= end and len(idle) == connections:
            break
        wait_seconds = max(0.0, due - now) if idle and now < end else None
        for key, _ in selector.select(wait_seconds):
            connection = key.data
            status = connection.receive()
            if not status:
                continue
            idle.append(connection)
            now = time.perf_counter()
            if now >= begin and not said:
                said = True
                on_measuring()
            if begin <= now < end:
                latencies.append(now - connection.sent_at)
                statuses[status] = statuses.get(status, 0) + 1
        now = time.perf_counter()
    return {"seconds": end - begin, "statuses": statuses, "latencies": latencies}


def main() -> None:
    """Run with the command-line arguments."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--connections", type=int, default=16)
    parser.add_argument("--requests", type=int, default=12_000)
    parser.add_argument("--warm-seconds", type=float, default=1.5)
    parser.add_argument("--seconds", type=float, default=5.0)
    parser.add_argument("--a-second", type=float, default=0.0, help="pushes a second; 0: as many as are answered")
    parser.add_argument("--profile", choices=PROFILES, default="go")
    arguments = parser.parse_args()
    made = requests(PROFILES[arguments.profile], time.time_ns())
    ready = [next(made) for _ in range(arguments.requests)]
    print("ready", flush=True)
    sys.stdin.readline()
    found = run(
        arguments.port,
        arguments.connections,
        ready,
        arguments.warm_seconds,
        arguments.seconds,
        lambda: print("measuring", flush=True),
        arguments.a_second,
    )
    print(json.dumps(found), flush=True)


if __name__ == "__main__":
    main()
