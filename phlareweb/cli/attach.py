"""``phlare attach``: profiles a running Python program from a separate process."""

from __future__ import annotations

import json
import os
import socket
import sys
import threading
import time
from collections.abc import Iterator
from urllib.parse import urlencode

import click

from phlareweb.agent.delivery.process_slots import host_label
from phlareweb.agent.delivery.program_name import program_name
from phlareweb.attach import processes
from phlareweb.attach.cpu_sampler import CpuSampler, can_sample
from phlareweb.attach.permission import circumstances, may_inspect, what_it_needs
from phlareweb.attach.pprof import encode
from phlareweb.attach.sampler import Sampler, SamplerError, find_program
from phlareweb.attach.windows import Window, windows
from phlareweb.cli.attach_outbox import Outbox
from phlareweb.cli.context import Context, server_options
from phlareweb.cli.interrupts import stopped_by_ctrl_c
from phlareweb.cli.output import print_json, printable
from phlareweb.cli.push import label
from phlareweb.common.text.units import quantity
from phlareweb.common.time_units import NS_PER_SECOND

#: The polling interval while waiting for a restart.
_PAUSE_SECONDS = 0.5


@click.command()
@click.argument("pid", type=click.IntRange(1))
@click.option(
    "--children", is_flag=True, help="Also profile the Python processes that the target starts, such as workers."
)
@click.option(
    "--follow",
    is_flag=True,
    help="When the process ends, wait until the same command is started again, and profile the new process.",
)
@click.option("--wall", is_flag=True, help="Measure wall time, which includes waiting, instead of CPU time.")
@click.option(
    "--native", is_flag=True, help="Also show C, C++ and Cython frames. Each sample then pauses the program for longer."
)
@click.option("--service", default="", help="Service name. Default: the name of the program.")
@click.option("-l", "--label", "labels", multiple=True, metavar="NAME=VALUE", help="Label as name=value; repeatable.")
@click.option("--rate", type=click.IntRange(1, 1000), default=100, show_default=True, help="Samples per second.")
@click.option("--every", type=click.IntRange(1, 300), default=10, show_default=True, help="Seconds between pushes.")
@server_options
def attach(
    context: Context,
    pid: int,
    children: bool,
    follow: bool,
    wall: bool,
    native: bool,
    service: str,
    labels: tuple[str, ...],
    rate: int,
    every: int,
) -> None:
    """Profile the running Python process PID until it ends or you press Ctrl-C. The program needs no changes.

    For gunicorn or Celery, give the PID of the master process and pass --children. You need permission to trace the
    process: run the command as root if the process belongs to another user.
    """
    server = context.server()
    _check(pid, server.url)
    command, owner = processes.command_of(pid), processes.owner_of(pid)
    name = service or program_name(command, processes.folder_of(pid))
    time_type, metric_name = ("wall", "wall") if wall else ("cpu", "process_cpu")
    series = {**host_label(socket.gethostname(), os.environ), **dict(map(label, labels))}
    outbox = Outbox(server, [("service_name", name), ("__name__", metric_name), *series.items()])
    address = f"{server.url}/explore?{urlencode({'query': f'{{service_name={json.dumps(name)}}}'})}"
    click.echo(printable(f"Profiling process {pid} as {name}: {address}"), err=True)
    stop = threading.Event()

    def sample(target: int) -> Iterator[Window]:
        if not wall and not native and can_sample(target, children):
            return CpuSampler(target, rate, children).windows(every, stop)
        return windows(Sampler(_py_spy(), target, rate, children, wall, native), every, stop)

    with stopped_by_ctrl_c(stop), outbox.sending(stop):
        for life_pid in _lives(pid, command, owner, stop) if follow else [pid]:
            try:
                for window in sample(life_pid):
                    if window.times:
                        outbox.add(encode(window, time_type, NS_PER_SECOND // rate))
                    _show(window, time_type, outbox.delay, context.as_json)
            except SamplerError as error:
                raise click.ClickException(_why(life_pid, str(error), children)) from error
    if outbox.delay:
        raise click.ClickException(f"The last profiles were not sent. {outbox.delay}")


def _py_spy() -> str:
    if (program := find_program()) is None:
        raise click.ClickException(
            f"This command needs py-spy. Install it with:\n  {sys.executable} -m pip install py-spy"
        )
    return program


def _check(pid: int, url: str) -> None:
    """Raise an error with instructions if the process cannot be profiled."""
    if processes.owner_of(pid) is None:
        raise click.ClickException(
            f"There is no process {pid}. Inside a container, only the container's own processes are visible."
        )
    if not may_inspect(pid):
        # Under sudo, neither this shell's variables nor this user's list of servers is available.
        given = [name for name in ("PHLARE_TOKEN", "PHLARE_TENANT") if os.environ.get(name)]
        kept = [f"--preserve-env={','.join(given)}"] if given else []
        command = [*kept, os.path.abspath(sys.argv[0]), *sys.argv[1:], f"--url={url}"]
        raise click.ClickException(what_it_needs(pid, circumstances(processes.owner_of(pid)), command))


def _lives(pid: int, command: tuple[str, ...], owner: int | None, stop: threading.Event) -> Iterator[int]:
    """Yield ``pid``. After it exits, yield each new process of the same user with the same command line."""
    while True:
        yield pid
        if stop.is_set():
            return
        others = processes.running(command, owner)
        click.echo(f"Process {pid} has ended; waiting until it is started again", err=True)
        while not (new_pids := processes.running(command, owner) - others):
            if stop.wait(_PAUSE_SECONDS):
                return
        pid = min(new_pids)
        click.echo(f"Profiling process {pid}", err=True)


def _why(pid: int, said: str, children: bool) -> str:
    if "python" in said.lower() and not children:
        return f"Process {pid} is not a Python process. Use --children to profile its Python child processes."
    return printable(f"py-spy cannot read process {pid}: {said}")


def _show(window: Window, time_type: str, waiting: str, as_json: bool) -> None:
    """Print the total time of a sampling window. If uploads are delayed, also print the reason."""
    total_ns = window.times.total()
    if as_json:
        document = {
            "from_ms": window.began_ns // 1_000_000,
            "type": time_type,
            "total_ns": total_ns,
            "waiting": waiting,
        }
        print_json(document, indent=None)
        return
    ended = time.strftime("%H:%M:%S", time.localtime((window.began_ns + window.elapsed_ns) / NS_PER_SECOND))
    where = f" in {window.processes} processes" if window.processes > 1 else ""
    kept = f"; uploads are delayed: {waiting}" if waiting else ""
    click.echo(printable(f"{ended}  {quantity(total_ns, 'nanoseconds')} of {time_type} time{where}{kept}"))
