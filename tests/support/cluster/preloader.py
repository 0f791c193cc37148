"""A process that has loaded what ``up`` and its fork server do, and forks into both for each cluster of a test, or into
another program in Python.

What runs then is the product's own code with settings of its own; only loading it is not done again. The fork server
has to be there before ``up`` reads its settings, because each role reads others, so it is forked first and waits.
"""

from __future__ import annotations

import gc
import json
import os
import runpy
import select
import signal
import socket
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

import boto3  # noqa: F401 - loaded here for those whose blocks are in S3
import django
from setproctitle import setproctitle

from ingest.jit import kernel_cache
from ingest.jit.warm_up import warm_up_core_once
from phlareweb.up import fork_server, preload
from phlareweb.up.fork_exit import run_and_end
from phlareweb.up.forks import FORK_SERVER, ForkedProcess, Forks, bury_strangers
from phlareweb.up.launch import die_with_parent

#: Bytes of a request, most of them the environment.
_MAX_BYTES = 128 * 1024


def main(listener: socket.socket, run: int) -> None:
    """Serve whoever connects, each in a process of its own, until process ``run`` has ended."""
    ended = os.pidfd_open(run)
    fork_server.load()
    if not kernel_cache.missing(kernel_cache.core_kernel_modules()):
        warm_up_core_once()
    gc.collect()
    gc.freeze()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # a terminal's comes to all; what was started decides for itself
    while ended not in select.select([listener, ended], [], [])[0]:
        requests, _ = listener.accept()
        parent = os.getpid()
        if os.fork() == 0:
            die_with_parent(parent)
            listener.close()
            os.close(ended)
            _serve(requests)
            return
        requests.close()
        bury_strangers(())


def _serve(requests: socket.socket) -> None:
    """Run a program for each request, until who asks for them has ended."""
    while True:
        message, descriptors, _, _ = socket.recv_fds(requests, _MAX_BYTES, 3)
        if not message:
            return
        parent = os.getpid()
        if os.fork() == 0:
            die_with_parent(parent)
            requests.close()
            _keep(message, *descriptors)
            return
        for one in descriptors:
            os.close(one)
        bury_strangers(())


def _keep(request: bytes, output: int, errors: int, report: int) -> None:
    """Run one program and report its process id, then its exit code."""
    parent = os.getpid()
    pid = os.fork()
    if pid == 0:
        die_with_parent(parent)
        os.close(report)
        _write_to(output, errors)
        _become(**json.loads(request))
        return
    os.close(output)
    os.close(errors)
    os.write(report, f"{pid}\n".encode())
    _, status = os.waitpid(pid, 0)
    os.write(report, f"{os.waitstatus_to_exitcode(status)}\n".encode())
    os._exit(0)  # to take down all that was loaded would be work


def _write_to(output: int, errors: int) -> None:
    os.dup2(output, 1)
    os.dup2(errors, 2)
    os.close(output)
    os.close(errors)


def _have(environment: Mapping[str, str]) -> None:
    """Have these variables and no others."""
    os.environ.clear()
    os.environ.update(environment)


def _become(arguments: Sequence[str], environment: Mapping[str, str]) -> None:
    """Do what ``python`` does with these arguments."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if arguments[:2] == ["manage.py", "up"]:
        _become_up(arguments, environment)
        return
    _have(environment)
    if data_dir := environment.get("PHLARE_DATA_DIR"):
        # What was loaded writes its metrics into files, as servers do.
        metrics = Path(data_dir, "run", "metrics-of-commands")
        metrics.mkdir(parents=True, exist_ok=True)
        os.environ.setdefault("PROMETHEUS_MULTIPROC_DIR", str(metrics))
    match arguments:
        case ["-m", module, *rest]:
            sys.argv = [module, *rest]
            runpy.run_module(module, run_name="__main__", alter_sys=True)
        case ["-c", code, *rest]:
            sys.argv = ["-c", *rest]
            exec(code, {"__name__": "__main__"})
        case [path, *_]:
            sys.argv = [*arguments]
            runpy.run_path(path, run_name="__main__")


def _become_up(arguments: Sequence[str], environment: Mapping[str, str]) -> None:
    waiting = PreloadedForkServer.fork()
    if waiting is None:
        return
    sys.argv = [*arguments]
    setproctitle(" ".join([sys.executable, *sys.argv]))  # finds its place by the environment it began with
    _have({"DJANGO_SETTINGS_MODULE": "phlareweb.settings", **environment})
    preload.prepare(sys.argv[1:])
    django.setup()

    from phlareweb.management.commands.up import Command  # it reads the settings

    command = Command()
    command.forks = lambda: PreloadedForkClient(waiting)
    command.run_from_argv(sys.argv)


class PreloadedForkServer:
    """A fork server that has loaded everything and waits for its part."""

    def __init__(self, pid: int, control: socket.socket) -> None:
        self.pid = pid
        self._control = control

    @classmethod
    def fork(cls) -> PreloadedForkServer | None:
        """Fork one; returns None in itself, once it has ended."""
        parent = os.getpid()
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        pid = os.fork()
        if pid != 0:
            theirs.close()
            return cls(pid, ours)
        ours.close()
        os.setsid()
        die_with_parent(parent)
        setproctitle(" ".join(FORK_SERVER))
        message, descriptors, _, _ = socket.recv_fds(theirs, _MAX_BYTES, 2)
        theirs.close()
        if message:
            output, requests = descriptors
            _write_to(output, os.dup(output))
            _have(json.loads(message))
            fork_server.run(socket.socket(fileno=requests))
        return None

    def begin(self, environment: Mapping[str, str], output: int, requests: socket.socket) -> None:
        """Have it serve ``requests``."""
        with self._control:
            socket.send_fds(self._control, [json.dumps(dict(environment)).encode()], [output, requests.fileno()])


class PreloadedForkClient(Forks):
    """Uses a fork server that waits; the next one, after that was killed, is started as for everybody."""

    def __init__(self, waiting: PreloadedForkServer) -> None:
        super().__init__()
        self._waiting: PreloadedForkServer | None = waiting

    def start(self, command: Sequence[str], environment: Mapping[str, str]) -> ForkedProcess | None:
        """Start the fork server, or have it fork a process."""
        if self._waiting is None or (theirs := self.pass_socket(command, environment)) is None:
            return super().start(command, environment)
        waiting, self._waiting = self._waiting, None
        reader, writer = os.pipe()
        with theirs:
            waiting.begin(environment, writer, theirs)
        os.close(writer)
        return ForkedProcess(waiting.pid, open(reader, "rb", buffering=0))


if __name__ == "__main__":
    run_and_end(partial(main, socket.socket(fileno=int(sys.argv[1])), int(sys.argv[2])))
