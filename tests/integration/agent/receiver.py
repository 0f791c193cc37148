"""An in-process stand-in for the server that decodes what a profiler pushes, and runs programs against it."""

from __future__ import annotations

import gzip
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from phlareweb.common.proto import profile_pb2, push_pb2
from tests.support.cluster.cluster import ROOT, clean_environment
from tests.support.waiting import wait_for

PROGRAMS = Path(__file__).parent / "programs"
#: What the command ``phlare`` runs. ``python -m phlareweb.cli`` would import every subcommand.
PHLARE = [sys.executable, "-c", "from phlareweb.entry import phlare; phlare()"]
#: The profile that a sample type refers to by default, where several profiles have it.
_MAIN_PROFILES = {"calls": "calls", "cpu": "process_cpu", "queries": "sql", "wall": "wall"}


@dataclass(frozen=True)
class ReceivedSample:
    """One value of one sample."""

    sample_type: str
    functions: tuple[str, ...]  #: innermost first
    lines: tuple[int, ...]  #: the line number in each function
    labels: Mapping[str, str]  #: series labels and sample labels
    time_ns: int
    value: int


class ProfileReceiver(ThreadingHTTPServer):
    """Accepts every push up to ``max_body_bytes``."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _PushHandler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.samples: list[ReceivedSample] = []
        self.bodies: list[bytes] = []
        self.texts: set[str] = set()  #: every string of every profile, and the values of series labels
        self.max_body_bytes = sys.maxsize  #: a larger request gets 413, as from a proxy

    def phlare_run(self, *options: str) -> list[str]:
        """Return the ``phlare run`` arguments to put before a command to profile it."""
        return [*PHLARE, "run", "--url", self.url, *options, "--"]

    def profile(self, command: Sequence[str], *options: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run a command under ``phlare run``, and wait until it has succeeded and a profile has arrived."""
        done = run([*self.phlare_run(*options), *command], **variables)
        assert done.returncode == 0, done.stderr
        wait_for(lambda: bool(self.samples), f"a profile arrives; stderr: {done.stderr}")
        return done

    def select(self, sample_type: str, function: str = "", **labels: str) -> list[ReceivedSample]:
        """Return the samples with these labels whose stack contains ``function``, without its qualifiers."""
        if sample_type in _MAIN_PROFILES:
            labels.setdefault("__name__", _MAIN_PROFILES[sample_type])
        return [
            one
            for one in self.samples
            if one.sample_type == sample_type
            and labels.items() <= one.labels.items()
            and (not function or function in [name.rpartition(".")[2] for name in one.functions])
        ]

    def total(self, sample_type: str, function: str = "", **labels: str) -> int:
        """Return the total value of the samples that :meth:`select` returns."""
        return sum(one.value for one in self.select(sample_type, function, **labels))

    def cpu_seconds(self, function: str = "", **labels: str) -> float:
        """Return the CPU time of a function and its callees."""
        return self.total("cpu", function, **labels) / 1e9

    def estimated_cpu_seconds(self, function: str, **labels: str) -> float:
        """Like :meth:`cpu_seconds`, as the line table estimates it for the route or task that ``labels`` select."""
        measured_ns = self.total("cpu", **labels)
        excess_ns = self.total("surplus", "[surplus]", **labels) - self.total("cpu", "[between samples]", **labels)
        weight_ns = self.total("cpu", function, **labels) + self.total("surplus", function, **labels)
        return weight_ns and weight_ns * measured_ns / (measured_ns + excess_ns) / 1e9


class _PushHandler(BaseHTTPRequestHandler):
    server: ProfileReceiver

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if len(body) > self.server.max_body_bytes:
            self.send_error(413)
            return
        self.server.bodies.append(body)
        request = push_pb2.PushRequest.FromString(_plain(body))
        for series in request.series:
            self.server.texts.update(label.value for label in series.labels)
            for raw in series.samples:
                self.server.texts.update(profile_pb2.Profile.FromString(_plain(raw.raw_profile)).string_table)
        self.server.samples += [
            sample
            for series in request.series
            for raw in series.samples
            for sample in _decode(_plain(raw.raw_profile), {label.name: label.value for label in series.labels})
        ]
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def do_GET(self) -> None:
        """Respond with a health status, by which the profiler recognises a server."""
        content = b'{"state": "ok", "pushes": "all", "queries": "all", "causes": []}'
        self.send_response(200)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_arguments: object) -> None:
        pass


def _plain(data: bytes) -> bytes:
    return gzip.decompress(data) if data.startswith(b"\x1f\x8b") else data


def _decode(data: bytes, series_labels: Mapping[str, str]) -> Iterator[ReceivedSample]:
    profile = profile_pb2.Profile.FromString(data)
    strings = profile.string_table
    names = {function.id: strings[function.name] for function in profile.function}
    lines = {location.id: location.line[0] for location in profile.location}
    for sample in profile.sample:
        stack = [lines[location] for location in sample.location_id]
        functions = tuple(names[line.function_id] for line in stack)
        numbers = tuple(line.line for line in stack)
        labels = {**series_labels, **{strings[label.key]: strings[label.str] for label in sample.label}}
        for kind, value in zip(profile.sample_type, sample.value, strict=True):
            yield ReceivedSample(strings[kind.type], functions, numbers, labels, profile.time_nanos, value)


@contextmanager
def receiving() -> Iterator[ProfileReceiver]:
    """Run a receiver for the duration of the ``with`` block."""
    with ProfileReceiver() as receiver:
        threading.Thread(target=receiver.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield receiver
        finally:
            receiver.shutdown()


def environment(**variables: str) -> dict[str, str]:
    """Return the environment variables for a test program."""
    return {**clean_environment(), "PYTHONPATH": str(ROOT), **variables}


def run(command: Sequence[str], **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a command in the ``programs`` folder and wait for it to exit."""
    return subprocess.run(command, cwd=PROGRAMS, env=environment(**variables), capture_output=True, text=True)
