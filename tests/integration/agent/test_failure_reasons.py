"""What real programs upload when a resource fails: its address and a reason, and nothing else."""

from __future__ import annotations

import socket
import sys
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.integration.agent.receiver import ProfileReceiver, run
from tests.support.cluster.cluster import wait_for
from tests.support.cluster.queue_redis import QueueRedis

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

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
    wait_for(lambda: receiver.total("outcomes") == CLIENTS, 30, "all calls arrive")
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
    wait_for(lambda: receiver.total("outcomes") == 7, 30, "all calls arrive")

    assert by_call(receiver, "outcomes") == {
        "disk": "failed: ENOSPC",
        "descriptors": "failed: EMFILE",
        "cache": "failed: Redis OOM",
        "certificate": "failed: TLS CERT_HAS_EXPIRED",
        "memory": "failed: ENOMEM",
        "bug": "failed",
        "nothing": "ok",
    }
    assert not [text for text in receiver.texts if "xyzzy" in text or text == "<reason>"]


def test_a_script_that_fails_has_a_reason_too(receiver: ProfileReceiver) -> None:
    run([*receiver.phlare_run(), sys.executable, "-c", "open('/dev/full', 'wb', 0).write(b'x')"])
    wait_for(lambda: receiver.total("outcomes"), 30, "the run arrives")

    assert list(by_call(receiver, "outcomes").values()) == ["failed: ENOSPC"]
    assert [sample.functions for sample in receiver.select("failures")] == [("OSError", "<module>")]
