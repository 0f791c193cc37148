"""Preloads the code of ``up`` and its fork server, then forks both for each test cluster, or forks another Python
program.

The forked process runs the product's own code with its own settings; only the imports are saved. Each role reads
different settings, so the fork server is forked before ``up`` reads its settings, and then waits.
"""

from __future__ import annotations

import gc
import json
import os
import runpy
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
from phlareweb.server.up import fork_server, preload
from phlareweb.server.up.fork_exit import run_and_end
from phlareweb.server.up.forks import FORK_SERVER, ForkedProcess, Forks, bury_strangers
from phlareweb.server.up.launch import die_with_parent
from phlareweb.server.up.supervision import supervise

#: Maximum size of a request, which is mostly the environment.
_MAX_BYTES = 128 * 1024


def main(requests: socket.socket) -> None:
    """Run a program for each request until the client disconnects."""
    fork_server.load()
    if not kernel_cache.missing(kernel_cache.core_kernel_modules()):
        warm_up_core_once()
    gc.collect()
    gc.freeze()
    # a terminal signals the whole group; each started program handles the signal itself
    signal.signal(signal.SIGINT, signal.SIG_IGN)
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
    os._exit(0)  # skip the slow interpreter shutdown


def _write_to(output: int, errors: int) -> None:
    os.dup2(output, 1)
    os.dup2(errors, 2)
    os.close(output)
    os.close(errors)


def _have(environment: Mapping[str, str]) -> None:
    """Replace the environment with these variables."""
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
        # The preloaded code writes its metrics to files, as servers do.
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
    setproctitle(" ".join([sys.executable, *sys.argv]))  # its location comes from the environment at start-up
    _have({"DJANGO_SETTINGS_MODULE": "phlareweb.settings", **environment})
    preload.prepare(sys.argv[1:])
    django.setup()

    from phlareweb.server.management.commands.up import Command  # it reads the settings

    command = Command()
    # Replacing the process would lose the preloaded fork server.
    command.supervise = lambda launch: supervise(
        launch, PreloadedForkClient(waiting) if launch.options.can_fork else None
    )
    command.run_from_argv(sys.argv)


class PreloadedForkServer:
    """A fork server that has imported everything and waits to be used."""

    def __init__(self, pid: int, control: socket.socket) -> None:
        self.pid = pid
        self._control = control

    @classmethod
    def fork(cls) -> PreloadedForkServer | None:
        """Fork a server. In the child, returns None after the server has finished."""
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
        """Make the fork server serve ``requests``."""
        with self._control:
            socket.send_fds(self._control, [json.dumps(dict(environment)).encode()], [output, requests.fileno()])


class PreloadedForkClient(Forks):
    """Uses a preloaded fork server. If that server is killed, its replacement starts in the normal way."""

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
    run_and_end(partial(main, socket.socket(fileno=int(sys.argv[1]))))
