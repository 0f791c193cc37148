"""Stages seven outages on real processes, and checks the messages that a real server sends. It takes 35 minutes.

With ``--record``, no server runs, and the uploads replace the recordings that CI replays.
"""

import argparse
import json
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from email.message import Message as Headers
from pathlib import Path

from tests.support.cluster import postgresql
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.queue_redis import QueueRedis
from tests.support.drill import recording
from tests.support.drill.scenarios import END_SECONDS, FAULT_SECONDS, REPAIR_SECONDS, TENANTS, Message, violations
from tests.support.drill.shop import Shop, http_server


def stage(folder: Path, upload_url: str, before_repair: Callable[[], None] = lambda: None) -> float:
    """Run the shops through their faults and their recovery. Return the Unix time of the first request."""
    with postgresql.running() as databases, QueueRedis() as broker, ExitStack() as stack:
        shops = [stack.enter_context(Shop(name, folder, databases.direct, broker.url, upload_url)) for name in TENANTS]
        for shop in shops:
            shop.start()
        start = time.time()
        for seconds, step in ((0, Shop.open), (FAULT_SECONDS, Shop.break_down), (REPAIR_SECONDS, Shop.repair)):
            time.sleep(max(0, start + seconds - time.time()))
            if step is Shop.repair:
                before_repair()
            print(time.strftime("%T"), step.__name__.replace("_", " "), flush=True)
            for shop in shops:
                step(shop)
        time.sleep(start + END_SECONDS - time.time())
    return start


def record(folder: Path) -> None:
    profiles: dict[str, list[recording.RecordedProfile]] = defaultdict(list)

    def receive(_path: str, headers: Headers, body: bytes) -> None:
        profiles[headers["X-Scope-OrgID"]].extend(recording.profiles_of(body, time.time_ns() // 10**6))

    with http_server(receive) as url:
        start = stage(folder, url)
    for tenant in TENANTS:
        recording.save(tenant, round(1000 * start), profiles[tenant])


def check(folder: Path) -> list[str]:
    """Return what was wrong with the messages. The server's workers are killed while the incidents are open."""
    received: dict[str, list[Message]] = defaultdict(list)

    def receive(path: str, _headers: Headers, body: bytes) -> None:
        received[path[1:]].append(message := Message(time.time(), json.loads(body)))
        print(time.strftime("%T"), path[1:], message.payload["text"], flush=True)

    cluster = Cluster(
        folder / "server",
        arguments=("--ingesters=1", "--zones=1", "--replication-factor=1"),
        environment={"PHLARE_MULTITENANCY_ENABLED": "true", "PHLARE_RECEIVER_FORBIDDEN_NETWORKS": "none"},
        loads_itself=True,
    )
    cluster.start(timeout_seconds=600)
    try:
        with http_server(receive) as chat_url:
            for tenant in TENANTS:
                body = json.dumps({"name": "chat", "url": f"{chat_url}/{tenant}", "incidents": True}).encode()
                headers = {"Content-Type": "application/json", "X-Scope-OrgID": tenant}
                assert cluster.request("POST", "/api/v1/receivers", body, headers)[0] == 204
            print(f"The server is at http://127.0.0.1:{cluster.port}/?tenant={TENANTS[0]}", flush=True)
            start = stage(folder, f"http://127.0.0.1:{cluster.port}", lambda: cluster.kill("worker"))
    finally:
        cluster.stop()
    return [
        violation
        for tenant in TENANTS
        for violation in violations(tenant, [Message(at - start, payload) for at, payload in received[tenant]])
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", action="store_true")
    with tempfile.TemporaryDirectory(prefix="drill-") as folder:
        if parser.parse_args().record:
            record(Path(folder))
        elif problems := check(Path(folder)):
            sys.exit("\n".join(problems))
        else:
            print("Each outage caused one opening and one closing message.")


if __name__ == "__main__":
    main()
