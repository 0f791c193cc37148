"""Runs containers of an :class:`Image` without an engine: an overlay, and namespaces for mounts, PIDs and the network.

Needs root. The network has no route to this machine. Capabilities, seccomp and resource limits are not applied.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

from tests.support.hosts.images import Image, chrooted, isolated
from tests.support.waiting import wait_for

_SUBNET = "10.77.0"
_CLIENT = """
import http.client, json, sys
address, method, path, headers, timeout = sys.argv[1:]
connection = http.client.HTTPConnection(address, timeout=float(timeout))
connection.request(method, path, sys.stdin.buffer.read() or None, json.loads(headers))
response = connection.getresponse()
sys.stdout.buffer.write(b"%d %s" % (response.status, response.read()))
"""


@dataclass
class Port:
    """An HTTP port of a container, accessed from another address on the container network."""

    namespace: str
    address: str
    token: str = ""

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_seconds: float = 40.0,
    ) -> tuple[int, bytes, dict[str, str]]:
        """Return status and body, without headers. The status is 0 if there is no response."""
        sent = {**({"Authorization": f"Bearer {self.token}"} if self.token else {}), **(headers or {})}
        arguments = [self.address, method, path, json.dumps(sent), str(timeout_seconds)]
        command = ["ip", "netns", "exec", self.namespace, sys.executable, "-I", "-c", _CLIENT, *arguments]
        done = subprocess.run(command, input=body or b"", capture_output=True, check=False)
        status, _, content = done.stdout.partition(b" ")
        return int(status or 0), content, {}


@dataclass
class Container:
    """A container that was started."""

    image: Image
    folder: Path  #: contains ``log``, and ``upper`` with everything written outside volumes
    environment: Mapping[str, str]
    process: subprocess.Popen[bytes]

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a command inside, as ``docker exec`` does."""
        enter = ["nsenter", f"--target={self._init().pid}", "--mount", "--pid", "--net"]
        inside = chrooted(self.image, self.folder / "root", command, self.environment)
        return subprocess.run([*enter, *inside], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)

    def stop(self, seconds: float, how: signal.Signals = signal.SIGTERM) -> int:
        """Signal process 1 and return its exit status. Raises TimeoutExpired."""
        self._init().send_signal(how)
        return self.process.wait(seconds)

    def log(self) -> str:
        """Return the end of the container's output."""
        return (self.folder / "log").read_text(errors="replace")[-6000:]

    def _init(self) -> psutil.Process:
        assert self.process.poll() is None, self.log()
        return psutil.Process(self.process.pid).children()[0]


class Engine:
    """Containers on one bridge, which find each other by name."""

    def __init__(self, folder: Path, names: Sequence[str], stack: ExitStack) -> None:
        self._folder, self._stack = folder, stack
        self._addresses = {name: f"{_SUBNET}.{number}" for number, name in enumerate(names, 2)}
        self._hub = self._add_namespace("hub")
        _ip(self._hub, "link add hub0 type bridge", f"addr add {_SUBNET}.1/24 dev hub0", "link set hub0 up")
        for number, (name, address) in enumerate(self._addresses.items()):
            namespace = self._add_namespace(name)
            link = f"link add v{number} type veth peer name eth0 netns {namespace}"
            _ip(self._hub, link, f"link set v{number} master hub0 up")
            _ip(namespace, "link set lo up", f"addr add {address}/24 dev eth0", "link set eth0 up")
        hosts = {"localhost": "127.0.0.1", **self._addresses}
        (folder / "hosts").write_text("".join(f"{address} {name}\n" for name, address in hosts.items()))

    def named_volume(self, name: str, image: Image, target: str) -> Path:
        """Return a volume. As in Docker, a new one copies the image's folder ``target``, if any, and its owner."""
        volume = self._folder / "volumes" / name
        if not volume.exists():
            volume.mkdir(parents=True)
            if (folder := Path(f"{image.root}{target}")).exists():
                subprocess.run(["cp", "--archive", "--no-target-directory", folder, volume], check=True)
        return volume

    def run(
        self,
        name: str,
        image: Image,
        command: Sequence[str],
        environment: Mapping[str, str],
        volumes: Mapping[str, Path],
    ) -> Container:
        """Start a new container, replacing any earlier one of this name. ``volumes`` is keyed by mount point."""
        folder = self._folder / name
        shutil.rmtree(folder, ignore_errors=True)
        for part in ("root", "upper", "work"):
            (folder / part).mkdir(parents=True)
        layers = f"lowerdir={image.root},upperdir={folder}/upper,workdir={folder}/work"
        mounts = [f"mount -t overlay -o {shlex.quote(layers)} overlay {folder}/root"]
        for target, source in {"/etc/hosts": self._folder / "hosts", **volumes}.items():
            mounts.append(f"mount --bind --mkdir {source} {folder}/root{target}")
        line = isolated(image, folder / "root", command, environment, " && ".join([*mounts, f"touch {folder}/mounted"]))
        with (folder / "log").open("wb") as log:
            process = subprocess.Popen(
                ["ip", "netns", "exec", _namespace(name), *line], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        container = Container(image, folder, environment, process)
        self._stack.callback(_remove, container)
        wait_for(lambda: (folder / "mounted").exists() or process.poll() is not None, f"{name} starts")
        return container

    def port(self, name: str, number: int) -> Port:
        """Return a port of a container."""
        return Port(self._hub, f"{self._addresses[name]}:{number}")

    def _add_namespace(self, name: str) -> str:
        subprocess.run(["ip", "netns", "add", _namespace(name)], check=True)
        self._stack.callback(subprocess.run, ["ip", "netns", "delete", _namespace(name)], check=True)
        return _namespace(name)


@contextmanager
def engine(folder: Path, names: Sequence[str]) -> Iterator[Engine]:
    """Yield an engine for containers of these names; kill them and remove their network at the end."""
    with ExitStack() as stack:
        yield Engine(folder, names, stack)


def _namespace(name: str) -> str:
    return f"container-{os.getpid()}-{name}"


def _ip(namespace: str, *commands: str) -> None:
    subprocess.run(["ip", "-netns", namespace, "-batch", "-"], input="\n".join(commands), text=True, check=True)


def _remove(container: Container) -> None:
    with suppress(ProcessLookupError):
        container.process.kill()  # unshare forwards the signal, and the PID namespace ends with its first process
    container.process.wait()
