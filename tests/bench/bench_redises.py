"""Pushes over one Redis server and over several: ``python -m tests.bench.bench_redises``. One JSON line per figure.

``cluster`` pushes to ``phlareweb up`` with one, two and four Redis servers. All share this machine's CPUs, so pushes
per second show the overhead of sharding, and the CPU time of the busiest Redis shows how far it scales. ``ring`` sends
records of the same size to the 48 ingesters of a large installation, which store nothing. There, pushes seldom share a
payload or a message, so each push costs Redis more.
"""

from __future__ import annotations

import argparse
import os
import random
import statistics
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "tests.settings")

import django

django.setup()

from ingest.distributor.batcher import PushWait, Write  # noqa: E402
from ingest.distributor.ports import ReplicaSet  # noqa: E402
from tests.bench.bench_end_to_end import Load, cpu_seconds, push, resampled_records, show  # noqa: E402
from tests.bench.size import sized  # noqa: E402
from tests.support.cluster.cluster import Cluster  # noqa: E402
from tests.support.cluster.queue_redis import QueueRedis  # noqa: E402
from tests.support.cluster.sharded_write_path import ShardedWritePath  # noqa: E402

ZONES = ("zone-a", "zone-b", "zone-c")
#: The zones that have their own Redis, by the total number of Redis servers.
LAYOUTS = sized({1: (), 2: ZONES[:1], 4: ZONES}, {1: (), 2: ZONES[:1]})
INGESTERS_A_ZONE = 16
#: Pushes that one web process sends together.
BATCH = 4


@contextmanager
def running(folder: Path, zones: tuple[str, ...]) -> Iterator[tuple[int, dict[str, list[int]]]]:
    """Run a cluster whose Redis are all reached over TCP; yields its port and its processes by role."""
    with ExitStack() as stack:
        servers = {name: stack.enter_context(QueueRedis()) for name in ("main", *zones)}
        environment = {
            "PHLARE_LOG_LEVEL": "warning",
            "PHLARE_REDIS_URL": servers["main"].url,
            "PHLARE_QUEUE_REDIS_URLS": ",".join(f"{zone}={servers[zone].url}" for zone in zones),
        }
        cluster = Cluster(folder, environment=environment)
        cluster.start()
        stack.callback(cluster.kill_everything)
        cluster.wait_until_whole(3)
        roles = {"web": cluster.pids("web")} | {f"redis {name}": [server.pid] for name, server in servers.items()}
        push(cluster.port, roles, 16, 1.0)  # opens connections and heads
        yield cluster.port, roles


def bench_cluster(folder: Path, seconds: float, turns: int) -> None:
    """Push to each layout in turns, so that changes in the machine's speed affect all layouts alike."""
    with ExitStack() as stack:
        clusters = {count: stack.enter_context(running(folder / str(count), zones)) for count, zones in LAYOUTS.items()}
        loads: dict[int, list[Load]] = {count: [] for count in clusters}
        for _ in range(turns):
            for count, (port, roles) in clusters.items():
                loads[count].append(push(port, roles, 16, seconds))
    for count, found in loads.items():
        assert not any(load.errors for load in found), "every push is stored"
        figures, of_one = _figures(found), _figures(loads[1])
        for name, value in figures.items():
            note = f"{value / of_one[name]:.2f} of that with one Redis" if of_one.get(name) else ""
            show(f"{count} Redis: {name}", value, "1/s" if name == "pushes" else "ms", note=note)


def _figures(loads: list[Load]) -> dict[str, float]:
    cpu_ms = {role: statistics.median(load.cpu_ms[role] for load in loads) for role in loads[0].cpu_ms}
    redises = {role: used for role, used in cpu_ms.items() if role.startswith("redis")}
    return {
        "pushes": statistics.median(load.rate for load in loads),
        "CPU of the distributor a push": cpu_ms["web"],
        "CPU of the busiest Redis a push": max(redises.values()),
        "CPU of all Redis a push": sum(redises.values()),
        **{f"CPU of {role} a push": used for role, used in redises.items()},
    }


def bench_ring(pushes: int) -> None:
    """Measure the CPU time of Redis with one server in total, one per zone, and eight per zone."""
    (record,), _ = resampled_records(1)
    zones = [[f"{zone}-{number}" for number in range(INGESTERS_A_ZONE)] for zone in ZONES]
    for a_zone in (0, 1, 8):
        placed = {
            one: f"{zone}.{number % a_zone}" if a_zone else "main"
            for zone, members in zip(ZONES, zones, strict=True)
            for number, one in enumerate(members)
        }
        sender_ms, used_ms = _sent(placed, zones, record, pushes)
        name = f"{len(placed)} ingesters, queues on {len(used_ms)} Redis"
        show(f"{name}: CPU of the busiest Redis a push", max(used_ms), "ms")
        show(f"{name}: CPU of all Redis a push", sum(used_ms), "ms")
        show(f"{name}: CPU of the sender a push", sender_ms, "ms")


def _sent(placed: dict[str, str], zones: list[list[str]], record: bytes, pushes: int) -> tuple[float, list[float]]:
    """Return the CPU milliseconds per push of the sender and of each Redis."""
    choose = random.Random(1).choice
    with ExitStack() as stack:
        servers = {name: stack.enter_context(QueueRedis()) for name in set(placed.values())}
        lanes = ShardedWritePath(stack, {name: server.url for name, server in servers.items()}, placed)
        lanes.read(*placed)
        batcher, roles = lanes.batcher(), {name: [server.pid] for name, server in servers.items()}
        before, sender_before = cpu_seconds(roles), _sender_seconds()
        for _ in range(pushes // BATCH):
            wait = PushWait(BATCH)
            assert batcher.submit([Write(record, ReplicaSet(tuple(map(choose, zones)), 0), wait) for _ in range(BATCH)])
            assert batcher.wait(wait, 60)
        sender_ms = (_sender_seconds() - sender_before) * 1e3 / pushes
        return sender_ms, [(used - before[name]) * 1e3 / pushes for name, used in cpu_seconds(roles).items()]


def _sender_seconds() -> float:
    """Return the CPU time of this process's threads, except those that act as ingesters."""
    senders = [one.ident for one in threading.enumerate() if one.ident and not one.name.startswith("queue ")]
    return sum(time.clock_gettime(time.pthread_getcpuclockid(ident)) for ident in senders)


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("cluster", "ring"))
    parser.add_argument(
        "--seconds", type=float, default=sized(5.0, 0.3), help="length of each measurement of a cluster"
    )
    parser.add_argument("--turns", type=int, default=sized(3, 1))
    parser.add_argument("--pushes", type=int, default=sized(8000, 40), help="for each layout of the large ring")
    arguments = parser.parse_args()
    if arguments.only != "ring":
        with tempfile.TemporaryDirectory(prefix="redises-") as folder:
            bench_cluster(Path(folder), arguments.seconds, arguments.turns)
    if arguments.only != "cluster":
        bench_ring(arguments.pushes)


if __name__ == "__main__":
    main()
