"""Fills the cluster of a release with data in every form in which data is stored."""

import gzip
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer

from msgspec.structs import replace

from phlareweb.common.proto import profile_pb2, push_pb2
from phlareweb.common.time_units import NS_PER_SECOND
from tests.integration.contracts.player import Player
from tests.integration.contracts.steps import command, request
from tests.integration.contracts.transcript import Step
from tests.support.cluster.catalogue import levels
from tests.support.profiles.pprof import pprof
from tests.support.waiting import wait_for
from tests.support.writing import remote_write

HOUR, DAY = 3600, 86_400
SPAN = "00000000000000a7"
#: Writes sums with the release's own code. Its workers would skip days that are as small as the recorded ones.
_WRITE_SUMS = """
from ingest.maintenance.sums import plan
from ingest.wiring.compaction import get_sum_maintenance
plan.MIN_ROWS = 0
assert get_sum_maintenance().run()
"""
#: The shortest period whose sums have views. It begins at a multiple of its length.
_VIEW_SECONDS = 8 * DAY


@dataclass(frozen=True)
class Timetable:
    """When the data of each form begins, in Unix seconds."""

    viewed_period: int
    daily_block: int
    hourly_block: int
    uncompacted: int
    end: int

    @classmethod
    def until(cls, now: int) -> Timetable:
        midnight = now // DAY * DAY
        daily_block = midnight - 4 * DAY
        viewed_period = (daily_block // _VIEW_SECONDS - 1) * _VIEW_SECONDS
        return cls(viewed_period, daily_block, midnight - DAY, midnight - DAY + 6 * HOUR, midnight + 2 * DAY)


def capture_uploads(player: Player, service: str, release: int) -> list[Step]:
    """Profile a Django site with the installation's profiler, and return the requests that the profiler sent."""
    uploads = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            uploads.append(request(self.path, {}, body, content_type=self.headers["Content-Type"], output="any"))
            self.send_response(200)
            self.send_header("Content-Type", "application/proto")
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        options = f"--url http://127.0.0.1:{server.server_port} --service {service} --memory"
        variables = {
            "PHLARE_AGENT_RELEASE": str(release),
            "PHLARE_AGENT_UPLOAD_SECONDS": "60",
            "PHLARE_AGENT_SQL": "1",
            "PHLARE_AGENT_SOURCE": "1",
        }
        player.require(command(f"phlare run {options} -- python shop.py {release**2}", variables=variables))
        wait_for(lambda: bool(uploads), "the profiler uploads")
        server.shutdown()
    return uploads


def fill(player: Player, times: Timetable) -> list[Step]:
    """Store the data. Returns pushes of it, which a client may repeat after an upgrade without changing any total."""
    uploads = {release: capture_uploads(player, "shop", release) for release in (1, 2)}

    def push(start: int, release: int) -> list[Step]:
        steps = list(_pushes(uploads[release], start, release))
        for step in steps:
            player.require(step)
        return steps[: len(uploads[release]) + 1]

    # A period gets views only if its first and its last day have sums.
    push(times.viewed_period + HOUR, 1)
    push(times.viewed_period + _VIEW_SECONDS - DAY + HOUR, 1)
    for hour in range(3):
        push(times.daily_block + hour * HOUR, 1)
    player.require(command("phlareweb flush"))
    repeated = push(times.hourly_block, 1)
    push(times.hourly_block + HOUR, 2)
    player.require(command("phlareweb flush"))
    player.require(command("phlareweb compaction run"))
    player.require(command(f"phlareweb shell -c '{_WRITE_SUMS}'", variables={"PHLARE_COMPACTION_ENABLED": "1"}))
    repeated += push(times.uncompacted, 2)
    player.require(command("phlareweb flush"))
    # One replica of these is in a block, and two are in WALs.
    push(times.uncompacted + 600, 2)
    player.require(command("phlareweb ring flush ingester-0 --wait"))
    repeated += push(times.uncompacted + 1200, 2)
    assert set(levels(player.cluster)) == {1, 2, 3}
    return repeated


def _pushes(uploads: list[Step], start: int, release: int) -> Iterator[Step]:
    """Yield two or three minutes of profiles and metrics from each of two pods."""
    for pod, minutes in (("a", 3), ("b", 2)):
        for at in range(start + 60, start + 60 * (minutes + 1), 60):
            yield from (_restamped(one, at + 20 * number, pod) for number, one in enumerate(uploads))
            labels = {"service_name": "api", "pod": pod, "version": release}
            yield request("/api/v1/profiles", labels, _labelled_profile(at, release), output="any")
            samples = remote_write.series({"__name__": "orders_total", "pod": pod}, [(at * 1000, at % DAY * minutes)])
            body = remote_write.snappy(samples)
            yield request("/api/v1/push", {}, body, content_type="application/x-protobuf", output="any")


def _restamped(upload: Step, at: int, pod: str) -> Step:
    message = push_pb2.PushRequest.FromString(upload.body)
    for series in message.series:
        for label in series.labels:
            if label.name in ("host", "pod"):
                label.name, label.value = "pod", pod
        for sample in series.samples:
            profile = profile_pb2.Profile.FromString(gzip.decompress(sample.raw_profile))
            profile.time_nanos, profile.duration_nanos = at * NS_PER_SECOND, 20 * NS_PER_SECOND
            sample.raw_profile = gzip.compress(profile.SerializeToString(), mtime=0)
    return replace(upload, body=message.SerializeToString())


def _labelled_profile(at: int, release: int) -> bytes:
    """Return a profile with samples that have a route, a route and a span, or no label."""
    stacks = {("main", "cart", "burn"): release * 10**9, ("main", "search"): (at % 7 + 1) * 10**8, ("gc",): 10**7}
    profile = profile_pb2.Profile.FromString(pprof(stacks, at * NS_PER_SECOND))
    profile.duration_nanos = 60 * NS_PER_SECOND
    for sample, name, value in ((0, "route", "/cart"), (0, "span_id", SPAN), (1, "route", "/search")):
        profile.sample[sample].label.add(key=len(profile.string_table), str=len(profile.string_table) + 1)
        profile.string_table.extend([name, value])
    return profile.SerializeToString()
