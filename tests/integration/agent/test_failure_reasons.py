"""What real programs upload when a resource fails: its address and a reason, and nothing else."""

from __future__ import annotations

import socket
import struct
import sys
import threading
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from socketserver import BaseRequestHandler, TCPServer

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.integration.agent.receiver import ProfileReceiver, run
from tests.support.cluster.queue_redis import QueueRedis
from tests.support.histories.recorded_failures import LOCAL_FAILURES, SERVER_FAILURES, SYSTEMS
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

CLIENTS = 10


def by_call(receiver: ProfileReceiver, sample_type: str) -> dict[str, str]:
    return {sample.labels["task"]: sample.functions[0] for sample in receiver.select(sample_type)}


def connect(receiver: ProfileReceiver, is_listening: bool, **variables: str) -> int:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        if is_listening:
            server.listen(64)
        port = server.getsockname()[1]
        done = receiver.profile([sys.executable, "unavailable.py", "connect", str(port)], no_proxy="*", **variables)
    wait_for(lambda: receiver.total("outcomes") == CLIENTS, "all calls arrive")
    assert "not counted" not in done.stderr
    assert "supported" not in done.stderr
    return port


@pytest.mark.parametrize(("is_listening", "reason"), [(False, "ECONNREFUSED"), (True, "ETIMEDOUT")])
def test_each_client_names_a_server_that_refuses_or_hangs(
    receiver: ProfileReceiver, is_listening: bool, reason: str
) -> None:
    port = connect(receiver, is_listening)

    calls = by_call(receiver, "outcomes")
    attempts = {name: f"{name.split()[0]} 127.0.0.1:{port}: {reason}" for name in calls}
    if is_listening:  # its timeout is outside the attempt
        attempts["postgresql asyncpg"] = f"postgresql 127.0.0.1:{port}: cancelled"
    assert calls == dict.fromkeys(calls, f"failed: {reason}")
    assert by_call(receiver, "attempts") == attempts
    assert (receiver.total("attempts"), receiver.total("queries"), receiver.total("sent")) == (CLIENTS, 0, 0)
    assert not [text for text in receiver.texts if "xyzzy" in text]


def test_no_address_is_sent_without_outgoing_calls(receiver: ProfileReceiver) -> None:
    connect(receiver, False, PHLARE_AGENT_OUTGOING="0")

    assert not [text for text in receiver.texts if "127.0.0.1" in text]


class ErringServer(BaseRequestHandler):
    def handle(self) -> None:
        fields = b"SFATAL\0C53300\0Msorry, too many clients already\0\0"
        replies = {
            b"\0": b"E" + (len(fields) + 4).to_bytes(4) + fields,
            b"*": b"-LOADING Redis is loading the dataset in memory\r\n",
            b"G": b"HTTP/1.0 429 Too Many Requests\r\n\r\n",
        }
        self.request.sendall(replies.get(self.request.recv(4096)[:1], b""))


class VanishingServer(BaseRequestHandler):
    def handle(self) -> None:
        self.request.recv(4096)
        self.request.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.request.close()


def test_generated_histories_use_what_real_clients_upload(receiver: ProfileReceiver) -> None:
    with ExitStack() as stack, socket.socket() as refusing, socket.create_server(("127.0.0.1", 0)) as hanging:
        refusing.bind(("127.0.0.1", 0))
        sockets = {"refuses": refusing, "hangs": hanging}
        for way, handler in (("returns errors", ErringServer), ("vanishes", VanishingServer)):
            sockets[way] = (server := stack.enter_context(TCPServer(("127.0.0.1", 0), handler))).socket
            threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
            stack.callback(server.shutdown)
        ports = {way: str(own.getsockname()[1]) for way, own in sockets.items()}
        receiver.profile([sys.executable, "unavailable.py", "use_servers", *ports.values()], no_proxy="*")
    wait_for(lambda: receiver.total("outcomes") == len(SERVER_FAILURES), "all calls arrive")

    uploads = [by_call(receiver, sample_type) for sample_type in ("failures", "outcomes", "attempts")]
    assert {pair: [upload.get(" ".join(pair)) for upload in uploads] for pair in SERVER_FAILURES} == {
        (resource, way): [name, f"failed: {reason}", f"{SYSTEMS[resource]} 127.0.0.1:{ports[way]}: {reason}"]
        for (resource, way), (name, reason) in SERVER_FAILURES.items()
    }


def write_expired_certificate(path: Path) -> None:
    key, name = Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=xyzzy")
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1)
    builder = builder.not_valid_before(datetime(2020, 1, 1, tzinfo=UTC)).not_valid_after(
        datetime(2021, 1, 1, tzinfo=UTC)
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    path.write_bytes(private + builder.sign(key, None).public_bytes(Encoding.PEM))


def test_an_exhausted_resource_is_the_reason_of_a_failure(receiver: ProfileReceiver, tmp_path: Path) -> None:
    write_expired_certificate(certificate := tmp_path / "expired.pem")
    with QueueRedis() as redis:
        receiver.profile([sys.executable, "unavailable.py", "exhaust", redis.url, str(certificate)])
    wait_for(lambda: receiver.total("outcomes") == len(LOCAL_FAILURES) + 4, "all calls arrive")

    assert by_call(receiver, "outcomes") == {
        **{" ".join(pair): f"failed: {reason}" for pair, (_, reason) in LOCAL_FAILURES.items()},
        "cache": "failed: Redis OOM",
        "certificate": "failed: TLS CERT_HAS_EXPIRED",
        "bug": "failed",
        "nothing": "ok",
    }
    assert by_call(receiver, "failures").items() >= {
        (" ".join(pair), name) for pair, (name, _) in LOCAL_FAILURES.items()
    }
    assert not [text for text in receiver.texts if "xyzzy" in text or text == "<reason>"]


def test_a_script_that_fails_has_a_reason_too(receiver: ProfileReceiver) -> None:
    run([*receiver.phlare_run(), sys.executable, "-c", "open('/dev/full', 'wb', 0).write(b'x')"])
    wait_for(lambda: receiver.total("outcomes"), "the run arrives")

    assert list(by_call(receiver, "outcomes").values()) == ["failed: ENOSPC"]
    assert [sample.functions for sample in receiver.select("failures")] == [("OSError", "<module>")]
