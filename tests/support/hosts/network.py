"""Simulates hosts as network namespaces, joined by a router whose links can be cut, delayed and unplugged.

::

    [host 1] eth0 10.99.1.2 ---- 10.99.1.1 host1 [router] host2 10.99.2.1 ---- 10.99.2.2 eth0 [host 2]

Everything runs in dedicated namespaces: the machine's own network is not touched, and ``destroy`` removes everything.
Namespace names contain the id of the process that created them, so that the leftovers of a crashed run are recognised
and removed. Needs root and iproute2.
"""

from __future__ import annotations

import ctypes
import os
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.support.waiting import wait_for

_PREFIX = "phlare"
_NAMESPACES = Path("/run/netns")
_CLONE_NEWNET = 0x40000000
#: Router rules for one link, numbered by source and destination. Cuts take precedence over delays.
_CUT, _DELAY = 10_000, 20_000
_MAX_HOSTS = 99

_libc = ctypes.CDLL(None, use_errno=True)


def skip_reason() -> str | None:
    """Return a message that names the missing prerequisite for simulated hosts, or None if the test can run."""
    if sys.platform != "linux" or os.geteuid() != 0:
        return "hosts need root on Linux, for network namespaces"
    if shutil.which("ip") is None:
        return "hosts need the command ip (Debian: iproute2)"
    if not Path("/dev/net/tun").exists():
        return "hosts need /dev/net/tun, for delays"
    probe = subprocess.run(["ip", "netns", "add", f"{_PREFIX}-{os.getpid()}-probe"], capture_output=True, text=True)
    if probe.returncode != 0:
        return f"hosts need network namespaces: {probe.stderr.strip()}"
    subprocess.run(["ip", "netns", "delete", f"{_PREFIX}-{os.getpid()}-probe"], check=True)
    return None


class Network:
    """Named hosts with one address each, and the links between them."""

    def __init__(self, hosts: Sequence[str]) -> None:
        assert len(hosts) <= _MAX_HOSTS
        self._numbers = {host: number for number, host in enumerate(hosts, 1)}
        self._slow_links: dict[tuple[str, str], subprocess.Popen[bytes]] = {}

    def build(self) -> None:
        """Create the router and all hosts, with every link up."""
        remove_left_over()
        self._ip("netns", "add", self._router)
        self._ip("-n", self._router, "link", "set", "lo", "up")
        # A delayed packet re-enters the router through a different interface from its sender's.
        for setting in ("ip_forward=1", "conf.all.rp_filter=0", "conf.default.rp_filter=0"):
            self._ip("netns", "exec", self._router, "sysctl", "-qw", f"net.ipv4.{setting}")
        for host, number in self._numbers.items():
            namespace = self.namespace(host)
            self._ip("netns", "add", namespace)
            self._on_router("link", "add", f"host{number}", "type", "veth", "peer", "name", "eth0", "netns", namespace)
            self._on_router("address", "add", f"10.99.{number}.1/24", "dev", f"host{number}")
            self._on_router("link", "set", f"host{number}", "up")
            self._ip("-n", namespace, "address", "add", f"{self.address(host)}/24", "dev", "eth0")
            for link in ("lo", "eth0"):
                self._ip("-n", namespace, "link", "set", link, "up")
            self._ip("-n", namespace, "route", "add", "default", "via", f"10.99.{number}.1")

    def destroy(self) -> None:
        """Kill all processes on the hosts and remove the hosts, also after a partial build."""
        for process in self._slow_links.values():
            process.kill()
            process.wait()
        self._slow_links.clear()
        for name in (*map(self.namespace, self._numbers), self._router):
            if (_NAMESPACES / name).exists():
                _remove(name)

    def namespace(self, host: str) -> str:
        """Return the name of a host's namespace."""
        return f"{_PREFIX}-{os.getpid()}-{host}"

    def address(self, host: str) -> str:
        """Return a host's address."""
        return f"10.99.{self._numbers[host]}.2"

    def cut(self, source: str, destination: str) -> None:
        """Silently drop every packet from one host to another until ``restore``. The reverse direction stays up."""
        self._on_router("rule", "add", "pref", self._preference(_CUT, source, destination),
                        "from", self.address(source), "to", self.address(destination), "blackhole")  # fmt: skip

    def restore(self, source: str, destination: str) -> None:
        """Restore a link that was cut."""
        self._on_router("rule", "delete", "pref", self._preference(_CUT, source, destination))

    @contextmanager
    def cuts(self, *ways: tuple[str, str]) -> Iterator[None]:
        """Cut several links, each from a source to a destination, for the duration of the block."""
        for source, destination in ways:
            self.cut(source, destination)
        try:
            yield
        finally:
            for source, destination in ways:
                self.restore(source, destination)

    @contextmanager
    def slow(self, source: str, destination: str, delay_ms: int, jitter_ms: int) -> Iterator[None]:
        """Delay every packet on one link by ``delay_ms`` plus up to ``jitter_ms``, for the duration of the block."""
        number = self._preference(_DELAY, source, destination)
        device = f"slow{int(number) - _DELAY}"
        command = [sys.executable, str(Path(__file__).with_name("slow_link.py")), device, str(delay_ms), str(jitter_ms)]
        process = subprocess.Popen(
            ["ip", "netns", "exec", self._router, "setpriv", "--pdeathsig", "KILL", *command],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
        )
        self._slow_links[source, destination] = process
        assert process.stdout is not None
        try:
            assert process.stdout.readline() == b"ready\n", f"{device} carries nothing"
            self._on_router("link", "set", device, "up")
            self._on_router("route", "add", "default", "dev", device, "table", number)
            # Match on the incoming interface, or a delayed packet would be delayed forever.
            self._on_router("rule", "add", "pref", number, "iif", f"host{self._numbers[source]}",
                            "to", self.address(destination), "lookup", number)  # fmt: skip
            try:
                yield
            finally:
                self._on_router("rule", "delete", "pref", number)
        finally:
            process.kill()
            process.wait()
            process.stdout.close()
            del self._slow_links[source, destination]

    def unplug(self, host: str) -> None:
        """Disconnect a host from the network in both directions, without notifying its peers."""
        self._on_router("link", "set", f"host{self._numbers[host]}", "down")

    def plug(self, host: str) -> None:
        """Put a host back on the network."""
        self._on_router("link", "set", f"host{self._numbers[host]}", "up")

    def kill_all(self, host: str) -> None:
        """Send SIGKILL to every process on a host, as in a power cut."""
        _kill_all(self.namespace(host))

    @contextmanager
    def seen_from(self, host: str) -> Iterator[None]:
        """Make the calling thread create its sockets on a host. A socket stays on the host where it was created."""
        own = os.open(f"/proc/self/task/{threading.get_native_id()}/ns/net", os.O_RDONLY)
        there = os.open(_NAMESPACES / self.namespace(host), os.O_RDONLY)
        try:
            _enter(there)
            try:
                yield
            finally:
                _enter(own)
        finally:
            os.close(own)
            os.close(there)

    @property
    def _router(self) -> str:
        return f"{_PREFIX}-{os.getpid()}-router"

    def _preference(self, base: int, source: str, destination: str) -> str:
        return str(base + self._numbers[source] * 100 + self._numbers[destination])

    def _on_router(self, *arguments: str) -> None:
        self._ip("-n", self._router, *arguments)

    @staticmethod
    def _ip(*arguments: str) -> None:
        done = subprocess.run(["ip", *arguments], capture_output=True, text=True)
        assert done.returncode == 0, f"ip {' '.join(arguments)}: {done.stderr.strip()}"


def remove_left_over() -> None:
    """Remove the leftovers of runs whose process has exited."""
    for path in _NAMESPACES.glob(f"{_PREFIX}-*-*"):
        maker = path.name.split("-")[1]
        if maker.isdigit() and not Path("/proc", maker).exists():
            _remove(path.name)


def _remove(namespace: str) -> None:
    _kill_all(namespace)
    subprocess.run(["ip", "netns", "delete", namespace], check=True)


def _kill_all(namespace: str) -> None:
    def victims() -> list[int]:
        done = subprocess.run(["ip", "netns", "pids", namespace], capture_output=True, text=True)
        return [pid for pid in map(int, done.stdout.split()) if pid != os.getpid()]

    def are_gone() -> bool:
        for pid in victims():
            if _is_running(pid):
                os.kill(pid, signal.SIGKILL)
        return not any(map(_is_running, victims()))

    wait_for(are_gone, f"nothing runs in {namespace}")


def _is_running(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        return Path("/proc", str(pid), "stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


def _enter(descriptor: int) -> None:
    if _libc.setns(descriptor, _CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "setns")
