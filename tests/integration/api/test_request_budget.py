"""The request budget on a real server: every route and method, while another tenant keeps pushing.

A request's cost is the peak memory of the web process. The message shows which limit has rejected the request, and so
that it has not run into its budget of CPU time. ``make bench ARGS=worst_cases`` measures that time.
"""

import base64
import gzip
import http.client
import json
import re
import resource
import select
import socket
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from dataclasses import field as dataclass_field
from functools import cache
from pathlib import Path

import grpc
import psutil
import pyarrow as pa
import pytest
from google.protobuf.descriptor import FieldDescriptor

from ingest.api import urls
from ingest.api.grpc.framing import COMPRESSED, frame
from ingest.api.grpc.health import HEALTH_PATH
from ingest.api.services import RPCS
from ingest.metrics.remote_write import unpack_snappy
from ingest.profiles.budget import MAX_ITEMS, MAX_SERIES, MAX_VALUES
from ingest.profiles.formats.message_fields import walk
from phlareweb.server.gateway.request_body import SMALL_BODY_BYTES
from tests.support.cases import all_for_release_but
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.profiles.pprof import pprof
from tests.support.site.ingest_requests import FORM, form
from tests.support.site.push_requests import PUSH, push_request
from tests.support.waiting import HANG_SECONDS, wait_for
from tests.support.writing.remote_write import field, snappy, varint

pytestmark = pytest.mark.integration

MIB = 1 << 20
READ_TIMEOUT_SECONDS = 10
MAX_PEAK_BYTES = 100 * MIB
#: Address space that the web process may add, most of it for the stacks and heaps of its threads.
MEMORY_CAP_BYTES = 1536 * MIB
TENANT = {"X-Scope-OrgID": "noisy"}
PROTO, JSON = {"Content-Type": "application/proto"}, {"Content-Type": "application/json"}
PROTOBUF, GZIP = {"Content-Type": "application/x-protobuf"}, {"Content-Encoding": "gzip"}
DATADOG, READ, WRITE = "/profiling/v1/input", "/prometheus/api/v1/read", "/api/v1/push"
EVENT = ("event", b'{"tags_profiler": "service:shop"}')
CPU_QUERY = "profile_type=process_cpu:cpu:nanoseconds:cpu:nanoseconds"
UUID = "00000000-0000-0000-0000-000000000000"


@dataclass
class Server:
    """A cluster, and a record of the requests that cost its web process too much."""

    cluster: Cluster
    web: psutil.Process
    too_costly: list[str] = dataclass_field(default_factory=list)

    def push(self, tenant: str) -> int:
        body = push_request(pprof(time_ns=time.time_ns())).SerializeToString()
        return self.cluster.request("POST", f"/{PUSH}", body, {**PROTO, "X-Scope-OrgID": tenant})[0]

    def send(self, path: str, body: bytes, headers: Mapping[str, str], method: str = "POST") -> tuple[int, bytes]:
        """Return the status and the text of the response, which may come before the whole body has been sent."""
        connection = http.client.HTTPConnection("127.0.0.1", self.cluster.port, timeout=500)
        try:
            with suppress(BrokenPipeError, ConnectionResetError):
                connection.request(method, path, body, {**TENANT, **headers})
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def call(self, path: str, message: bytes) -> tuple[grpc.StatusCode, str]:
        with grpc.insecure_channel(f"127.0.0.1:{self.cluster.grpc_port}") as channel:
            try:
                channel.unary_unary(f"/{path}")(message, timeout=120, metadata=[("x-scope-orgid", "noisy")])
            except grpc.RpcError as error:
                return error.code(), error.details()
        return grpc.StatusCode.OK, ""

    @contextmanager
    def measured(self, what: str) -> Iterator[None]:
        Path(f"/proc/{self.web.pid}/clear_refs").write_text("5")  # resets the peak
        resident_bytes = self.status("VmRSS")
        yield
        if (peak_bytes := self.status("VmHWM") - resident_bytes) > MAX_PEAK_BYTES:
            self.too_costly.append(f"{what}: {peak_bytes // MIB} MiB")

    def status(self, name: str) -> int:
        found = re.search(rf"{name}:\s+(\d+) kB", Path(f"/proc/{self.web.pid}/status").read_text())
        assert found is not None
        return int(found[1]) << 10

    def stall(self, method: str, path: str, announced_bytes: int, sent_bytes: int = 100) -> socket.socket:
        connection = socket.create_connection(("127.0.0.1", self.cluster.port), timeout=HANG_SECONDS)
        head = f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nX-Scope-OrgID: noisy\r\n"
        head += f"Content-Type: application/proto\r\nContent-Length: {announced_bytes}\r\n\r\n"
        connection.sendall(head.encode() + bytes(sent_bytes))
        return connection


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    environment = {"PHLARE_MULTITENANCY_ENABLED": "1", "PHLARE_READ_TIMEOUT_SECONDS": str(READ_TIMEOUT_SECONDS)}
    arguments = ("--ingesters=1", "--zones=1", "--replication-factor=1")
    data_dir = tmp_path_factory.mktemp("budget") / "data"
    cluster = Cluster(data_dir, grpc_port=free_port(), arguments=arguments, environment=environment)
    cluster.start()
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2048), hard))
    try:
        cluster.wait_until_whole(1)
        children = psutil.Process(cluster.supervisor_pid).children(recursive=True)
        server = Server(cluster, next(one for one in children if "application worker" in " ".join(one.cmdline())))
        for path in all_paths():  # what a route loads on first use is not the cost of a request
            server.send(path, snappy(b"\x0a\x00"), PROTOBUF)
        assert server.push("quiet") == 200
        assert server.call(PUSH, push_of([pprof(time_ns=time.time_ns())]))[0] is grpc.StatusCode.OK
        cap_bytes = server.status("VmData") + MEMORY_CAP_BYTES
        server.web.rlimit(psutil.RLIMIT_DATA, (cap_bytes, cap_bytes))
        yield server
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        cluster.kill_everything()


@pytest.fixture
def server(running: Server) -> Iterator[Server]:
    """The server. Another tenant's pushes must all succeed, and no request may exceed the budget."""
    statuses: list[int | Exception] = []
    done = threading.Event()

    def keep_pushing() -> None:
        while not statuses or not done.wait(0.2):
            try:
                statuses.append(running.push("quiet"))
            except (OSError, http.client.HTTPException) as error:
                statuses.append(error)

    pusher = threading.Thread(target=keep_pushing)
    pusher.start()
    running.too_costly.clear()
    yield running
    done.set()
    pusher.join()
    assert (running.too_costly, set(statuses), running.web.is_running()) == ([], {200}, True)


def all_paths() -> list[str]:
    """Return a path for each API route, including the agent and Connect routes."""
    routes = [str(pattern.pattern) for pattern in urls.urlpatterns]
    filled = [re.sub(r"<[^>]+>", UUID, route) for route in routes if not route.startswith("^")]
    return [f"/{route}?name=shop" if route.endswith("ingest") else f"/{route}" for route in filled]


def documented_operations(server: Server) -> list[tuple[str, str]]:
    document = json.loads(server.cluster.request("GET", "/api/v1/openapi.json")[1])
    paths = {re.sub(r"\{[^}]+\}", UUID, path): methods for path, methods in document["paths"].items()}
    return [(method.upper(), path) for path, methods in paths.items() for method in methods]


def all_operations(server: Server) -> list[tuple[str, str]]:
    documented = documented_operations(server)
    assert len(documented) > 80
    return sorted({*documented, *(("POST", path) for path in all_paths())})


def response_of(connection: socket.socket) -> tuple[int, bytes]:
    response = http.client.HTTPResponse(connection)
    response.begin()
    return response.status, response.read()


def compressed(codec: str, content: bytes) -> bytes:
    sink = pa.BufferOutputStream()
    with pa.CompressedOutputStream(sink, codec) as stream:
        stream.write(content)
    return sink.getvalue().to_pybytes()


@cache
def bomb(codec: str) -> bytes:
    """Return a compressed gigabyte of zeros, or less for codecs that compress poorly."""
    if codec == "snappy":
        return snappy(bytes(80 * MIB))
    return compressed(codec, bytes(16 * MIB)) * (12 if codec == "lz4" else 64)


def push_of(profiles: list[bytes]) -> bytes:
    return push_request(*profiles).SerializeToString()


def test_a_stalled_body_is_rejected_at_its_deadline_on_every_route_and_method(server: Server) -> None:
    released = threading.Event()

    def no_message() -> Iterator[bytes]:
        released.wait()
        yield from ()

    operations = all_operations(server)
    methods = [HEALTH_PATH, *(rpc.path for rpc in RPCS)] * 3
    assert len(methods) > 48, "more calls than the server has threads"
    with ExitStack() as stack:
        stack.callback(released.set)
        channel = stack.enter_context(grpc.insecure_channel(f"127.0.0.1:{server.cluster.grpc_port}"))
        started = time.monotonic()
        calls = [channel.stream_unary(f"/{path}").future(no_message()) for path in methods]
        assert server.call(PUSH, push_of([pprof(time_ns=time.time_ns())]))[0] is grpc.StatusCode.OK
        assert not calls[-1].done(), "the push did not wait for a stalled call"
        stalled = {one: stack.enter_context(server.stall(*one, 5000)) for one in operations}
        large = stack.enter_context(server.stall("POST", f"/{PUSH}", 100 * MIB, 5 * MIB))

        assert {one: response_of(connection)[0] for one, connection in stalled.items()} == dict.fromkeys(stalled, 408)
        assert time.monotonic() - started >= READ_TIMEOUT_SECONDS
        status, text = response_of(large)
        assert (status, b"stalled for 10 s" in text, large.recv(1)) == (408, True, b"")
        assert {call.exception(timeout=HANG_SECONDS).code() for call in calls} == {grpc.StatusCode.DEADLINE_EXCEEDED}


def test_a_thousand_stalled_connections_delay_neither_a_push_nor_healthz(server: Server) -> None:
    large = push_of([pprof({("f" * 50_000 + str(number),): 1 for number in range(6)}, time_ns=time.time_ns())])
    assert (len(large) > SMALL_BODY_BYTES, server.send(f"/{PUSH}", large, PROTO)[0]) == (True, 200)
    threads, resident_bytes = server.web.num_threads(), server.status("VmRSS")
    with ExitStack() as stack:
        sizes = [5000, 5000, 5000, 10 * MIB] * 250
        stalled = [stack.enter_context(server.stall("POST", f"/{PUSH}", size_bytes)) for size_bytes in sizes]

        statuses = server.push("other"), server.send(f"/{PUSH}", large, PROTO)[0]
        assert (*statuses, server.cluster.request("GET", "/healthz")[0]) == (200, 200, 200)

        # These requests did not wait for the deadline to free a thread: the last stalled connection has no response
        # yet.
        last = select.poll()
        last.register(stalled[-1], select.POLLIN)
        assert last.poll(0) == []
        assert server.web.num_threads() <= threads + 48
        assert server.status("VmRSS") - resident_bytes < MAX_PEAK_BYTES


@pytest.mark.parametrize("codec", all_for_release_but(["gzip", "zstd", "lz4", "snappy"], "gzip"))
def test_a_decompression_bomb_costs_little_on_every_route(server: Server, codec: str) -> None:
    """A route that does not read the body may succeed, as it does without one."""
    for method, path in all_operations(server):
        if method == "GET":
            continue
        headers = PROTOBUF if "v1development" in path or path.endswith("v1/metrics") else PROTO
        with server.measured(f"{method} {path}"):
            status, text = server.send(path, bomb(codec), {**headers, "Content-Encoding": codec}, method)
        is_rejected = 400 <= status < 500 or status == 501  # Connect's status for an unsupported codec
        assert is_rejected or status == server.send(path, b"", headers, method)[0] != 500, (method, path, text)


def test_a_bomb_is_rejected_by_every_method_over_connect_grpc_web_and_grpc(server: Server) -> None:
    small = bomb("gzip")[: len(bomb("gzip")) // 2]  # within the body limit of queries
    web = {"Content-Type": "application/grpc-web+proto", "grpc-encoding": "gzip"}
    for rpc in RPCS:
        with server.measured(f"Connect {rpc.path}"):
            assert b"decompress" in server.send(f"/{rpc.path}", small, {**PROTO, **GZIP})[1], rpc.path
        with server.measured(f"gRPC-Web {rpc.path}"):
            assert b"decompressed_too_large" in server.send(f"/{rpc.path}", frame(small, COMPRESSED), web)[1], rpc.path
        with server.measured(f"gRPC {rpc.path}"):
            code, text = server.call(rpc.path, small)
        assert (code, "decompress" in text) == (grpc.StatusCode.INVALID_ARGUMENT, True), rpc.path


def many_small_bombs(codec: str, count: int) -> list[bytes]:
    """Return compressed streams that are each too small to trigger the compression ratio limit."""
    return [compressed(codec, bytes(MIB))] * count


def with_false_size(stream: bytes) -> bytes:
    return stream[:-4] + bytes(4)


def datadog_form(files: list[bytes]) -> bytes:
    return form(EVENT, *((f"{number}.pprof", file) for number, file in enumerate(files)))


def read_query(start_ms: int, end_ms: int, *matchers: bytes) -> bytes:
    return field(1, b"\x08" + varint(start_ms) + b"\x10" + varint(end_ms) + b"".join(matchers))


def named(metric: bytes) -> bytes:
    return field(3, field(2, b"__name__") + field(3, metric))


def otlp_metric(kind: int, data: bytes) -> bytes:
    return field(1, field(2, field(2, field(1, b"m") + field(kind, data))))


def otlp_histogram(buckets: int) -> bytes:
    cumulative = b"\x10\x02"
    return otlp_metric(9, field(1, field(6, bytes(8 * buckets)) + field(7, bytes(8 * buckets))) + cumulative)


def json_list(name: str, count: int) -> bytes:
    return b'{"%s": [%s{}]}' % (name.encode(), b"{}," * count)


_FORM = {"Content-Type": FORM}
_VERSION_2 = {"Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request"}
#: Path, headers, body and a part of the error message.
_EXCESSES: dict[str, tuple[str, Mapping[str, str], Callable[[], bytes], str]] = {
    "push, gzip": (f"/{PUSH}", PROTO, lambda: push_of([bomb("gzip")]), "max_profile_size_bytes"),
    "push, many streams": (f"/{PUSH}", PROTO, lambda: push_of(many_small_bombs("gzip", 200)), "in total"),
    "push, false sizes": (
        f"/{PUSH}",
        PROTO,
        lambda: push_of(list(map(with_false_size, many_small_bombs("gzip", 2000)))),
        "ingestion_body_limit_bytes",
    ),
    "push, gzip in gzip": (
        f"/{PUSH}",
        {**PROTO, **GZIP},
        lambda: gzip.compress(push_of(many_small_bombs("gzip", 200))),
        "in total",
    ),
    "push, profiles": (f"/{PUSH}", PROTO, lambda: push_of([b"x"] * (MAX_ITEMS + 1)), "more than 10000 profiles"),
    "push, series": (f"/{PUSH}", PROTO, lambda: b"\x0a\x00" * 5_000_000, "more than 10000 series"),
    "push, labels": (f"/{PUSH}", PROTO, lambda: field(1, b"\x0a\x00" * 5_000_000), "labels and profiles"),
    "push, JSON": (f"/{PUSH}", JSON, lambda: json_list("series", 3 * MAX_VALUES), "JSON values"),
    "ingest, form": ("/ingest?name=shop", _FORM, lambda: form(("profile", bomb("gzip"))), "decompress"),
    "ingest, JFR": ("/ingest?name=shop&format=jfr", {}, lambda: bomb("gzip"), "decompress"),
    "ingest, parts": ("/ingest?name=shop", _FORM, lambda: form(*[("profile", b"x")] * 1000), "segment count"),
    "upload, parts": ("/api/v1/upload", _FORM, lambda: form(*[("file", b"x")] * 1000), "segment count"),
    "Datadog, parts": (DATADOG, _FORM, lambda: datadog_form([b"x"] * 1000), "segment count"),
    "Datadog, event": (DATADOG, _FORM, lambda: form(("event", json_list("a", MAX_VALUES))), "JSON values"),
    **{
        f"Datadog, {codec}": (DATADOG, _FORM, lambda codec=codec: datadog_form([bomb(codec)]), "decompress")
        for codec in ("gzip", "zstd", "lz4")
    },
    **{
        f"Datadog, many streams of {codec}": (
            DATADOG,
            _FORM,
            lambda codec=codec: datadog_form(many_small_bombs(codec, 250)),
            "in total",
        )
        for codec in ("gzip", "zstd", "lz4")
    },
    "remote write 1, series": (WRITE, {}, lambda: snappy(b"\x0a\x00" * 4_000_000), "more than 500000 series"),
    "remote write 2, series": (WRITE, _VERSION_2, lambda: snappy(b"\x2a\x00" * (MAX_SERIES + 1)), "500000 series"),
    "remote read, queries": (READ, {}, lambda: snappy(read_query(1, 2) * 100_000), "more than 100 queries"),
    "remote read, matchers": (READ, {}, lambda: snappy(read_query(1, 2, *[named(b"m")] * 50_000)), "100 matchers"),
    "OTLP metrics, resources": ("/v1/metrics", PROTOBUF, lambda: b"\x0a\x00" * 4_000_000, "more than"),
    "OTLP metrics, points": ("/v1/metrics", PROTOBUF, lambda: otlp_metric(5, b"\x0a\x00" * 600_000), "500000 series"),
    "OTLP metrics, buckets": ("/v1/metrics", PROTOBUF, lambda: otlp_histogram(600_000), "500000 series"),
    "OTLP profiles, resources": ("/v1development/profiles", PROTOBUF, lambda: b"\x0a\x00" * 4_000_000, "more than"),
    "OTLP metrics, JSON": ("/v1/metrics", JSON, lambda: json_list("resourceMetrics", MAX_VALUES), "JSON values"),
    "OTLP profiles, JSON": ("/v1development/profiles", JSON, lambda: json_list("a", MAX_VALUES), "JSON values"),
}


@pytest.mark.parametrize("name", _EXCESSES)
def test_nested_bombs_and_too_many_items_are_rejected(server: Server, name: str) -> None:
    path, headers, build, message = _EXCESSES[name]
    body = build()
    with server.measured(name):
        status, text = server.send(path, body, {**headers, "X-Scope-OrgID": re.sub(r"\W", "", name)})
    assert (400 <= status < 500, message.encode() in text) == (True, True), (status, text[:300])


def test_too_many_base64_chunks_are_rejected(server: Server) -> None:
    with server.measured("base64"):
        text = server.send(f"/{PUSH}", b"AA==" * 3_000_000, {"Content-Type": "application/grpc-web-text"})[1]
    assert b"pieces of base64" in base64.b64decode(text)


def test_too_many_parameters_are_rejected_on_every_route(server: Server) -> None:
    """A route that reads no parameters may succeed, as it does without them."""
    parameters = "&".join(["a=1"] * 5000)
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    for method, path in all_operations(server):
        in_url = f"{path}{'&' if '?' in path else '?'}{parameters}"
        for target, body in [(in_url, "")] if method == "GET" else [(in_url, ""), (path, parameters)]:
            with server.measured(f"{method} {path}"):
                status, text = server.send(target, body.encode(), headers, method)
            is_rejected = 400 <= status < 500
            assert is_rejected or status == server.send(path, b"", headers, method)[0] != 500, (method, path, text)


def test_an_overlong_list_is_rejected_by_every_method_that_takes_a_list(server: Server) -> None:
    descriptors = {rpc.path: rpc.request_type.DESCRIPTOR for rpc in RPCS if hasattr(rpc.request_type, "DESCRIPTOR")}
    lists = [(path, one) for path, message in descriptors.items() for one in message.fields if one.is_repeated]
    assert len(lists) > 8
    for path, one in lists:
        is_text = one.type in (FieldDescriptor.TYPE_STRING, FieldDescriptor.TYPE_BYTES, FieldDescriptor.TYPE_MESSAGE)
        message = (varint(one.number << 3 | (2 if is_text else 0)) + b"\0") * 300_000
        document = json.dumps({one.name: [""] * 200_000}).encode()
        with server.measured(f"{path} {one.name}"):
            texts = [server.send(f"/{path}", *sent)[1].decode() for sent in ((message, PROTO), (document, JSON))]
            texts.append(server.call(path, message)[1])
        assert all(f"more than 10000 entries in {one.name}" in text for text in texts), (path, texts)


def test_remote_read_limits_all_queries_together_and_accepts_a_negative_start(server: Server) -> None:
    now_ms = time.time_ns() // 1_000_000
    samples = b"".join(field(2, b"\x09" + bytes(8) + b"\x10" + varint(now_ms - age)) for age in range(50_000, 0, -1))
    labels = field(1, field(1, b"__name__") + field(2, b"m"))
    assert server.send(WRITE, snappy(field(1, labels + samples)), PROTOBUF)[0] == 200

    for start_ms in (-1, -(1 << 63)):
        status, body = server.send(READ, snappy(read_query(start_ms, (1 << 63) - 1, named(b"m"))), PROTOBUF)
        assert status == 200, body
        message = unpack_snappy(body, 10 * MIB)
        assert isinstance(message, bytes)
        [(_, _, start, end)] = walk(message, 0, len(message))
        [(_, _, start, end)] = walk(message, start, end)
        assert sum(number == 2 for number, *_ in walk(message, start, end)) == 50_000

    with server.measured("remote read"):
        status, body = server.send(READ, snappy(read_query(0, now_ms, named(b"m")) * 100), PROTOBUF)
    assert (status, b"more than 3000000 samples together" in body) == (422, True)


def test_a_body_above_the_limit_of_its_endpoint_is_rejected_before_it_is_sent(server: Server) -> None:
    for path, status in ((f"/{PUSH}", 429), ("/api/v1/profiles", 413), ("/ingest?name=shop", 413)):
        with server.stall("POST", path, 1 << 40) as connection:
            assert response_of(connection)[0] == status, path


def test_a_form_has_the_default_limit_also_for_its_files(server: Server) -> None:
    assert server.send("/prometheus/api/v1/query", form(("file", bytes(3 * MIB))), _FORM)[0] == 413


@pytest.mark.parametrize("size_bytes", [100, 300 << 10, 5 * MIB])
def test_a_chunked_body_is_stored_only_if_it_is_complete(server: Server, size_bytes: int) -> None:
    line = b"main;%s 1\n" % (b"f" * 92)
    lines = line * (size_bytes // len(line))
    tenant = f"chunked-{size_bytes}"

    def send(end: bytes) -> socket.socket:
        connection = socket.create_connection(("127.0.0.1", server.cluster.port), timeout=HANG_SECONDS)
        head = f"POST /ingest?name=shop HTTP/1.1\r\nHost: localhost\r\nX-Scope-OrgID: {tenant}\r\n"
        connection.sendall(f"{head}Transfer-Encoding: chunked\r\n\r\n{len(lines):x}\r\n".encode() + lines + end)
        return connection

    def truncated_requests() -> str:
        page = server.cluster.request("GET", "/metrics")[1].decode()
        return "".join(re.findall(r'_count\{method="POST",route="\(gateway\)",status_code="400"\} (.*)', page))

    before = truncated_requests()
    send(b"\r\n").close()
    wait_for(lambda: truncated_requests() != before, "the truncated body is rejected")
    with send(b"\r\n0\r\n\r\n") as connection:
        assert response_of(connection)[0] == 200
    stored = server.cluster.request("GET", "/api/v1/flamegraph?" + CPU_QUERY, headers={"X-Scope-OrgID": tenant})
    assert json.loads(stored[1])["profiles"] == 1
