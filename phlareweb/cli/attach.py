"""``phlare attach``: profiles a running Python program from a separate process."""

from __future__ import annotations

import json
import os
import socket
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from pathlib import Path
from urllib.parse import urlencode

import click

from phlareweb.agent.delivery.process_slots import host_label
from phlareweb.agent.delivery.procfs import program_start_ns
from phlareweb.agent.delivery.program_name import program_name
from phlareweb.agent.delivery.reporter import say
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
from phlareweb.cli.run import writable_path
from phlareweb.cli.run_summary import run_history
from phlareweb.cli.run_summary.attached_report import AttachedReport
from phlareweb.cli.run_summary.layout import report_lines
from phlareweb.cli.run_summary.saved_run import SavedRun, encode_run
from phlareweb.cli.server import Server, ServerUnreachableError
from phlareweb.common.text.units import quantity
from phlareweb.common.time_units import NS_PER_SECOND
from phlareweb.host.output_files import SAVED_RUN, write_output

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
@click.option("--save", metavar="FILE", default="", help="Also save the report, for phlare show.")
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
    save: str,
) -> None:
    """Profile the running Python process PID until it ends or you press Ctrl-C. The program needs no changes.

    Without a server, and on a terminal, the time by line of your code follows at the end.

    For gunicorn or Celery, give the PID of the master process and pass --children. You need permission to trace the
    process: run the command as root if the process belongs to another user.
    """
    server = _server(context)
    _check(pid, "" if server is None else server.url)
    if save:
        _check_writable(save)
    command, owner = processes.command_of(pid), processes.owner_of(pid)
    name = service or program_name(command, processes.folder_of(pid))
    time_type, metric_name = ("wall", "wall") if wall else ("cpu", "process_cpu")
    series = {**host_label(socket.gethostname(), os.environ), **dict(map(label, labels))}
    outbox = None
    if server is None:
        click.echo(
            printable(f"Profiling process {pid} as {name}, without a server. Ctrl-C shows the report."), err=True
        )
    else:
        outbox = Outbox(server, [("service_name", name), ("__name__", metric_name), *series.items()])
        address = f"{server.url}/explore?{urlencode({'query': f'{{service_name={json.dumps(name)}}}'})}"
        click.echo(printable(f"Profiling process {pid} as {name}: {address}"), err=True)
    # As in `phlare run`, a deployment's log gets no report.
    prints_report = server is None or sys.stderr.isatty()
    report = AttachedReport(program_start_ns(pid), NS_PER_SECOND // rate, wall) if prints_report or save else None
    stop = threading.Event()

    def sample(target: int) -> Iterator[Window]:
        if not wall and not native and can_sample(target, children):
            return CpuSampler(target, rate, children).windows(every, stop)
        return windows(Sampler(_py_spy(), target, rate, children, wall, native), every, stop)

    with stopped_by_ctrl_c(stop), nullcontext() if outbox is None else outbox.sending(stop):
        for life_pid in _lives(pid, command, owner, stop) if follow else [pid]:
            try:
                for window in sample(life_pid):
                    if report is not None:
                        report.add(window)
                    if window.times and outbox is not None:
                        outbox.add(encode(window, time_type, NS_PER_SECOND // rate))
                    _show(window, time_type, "" if outbox is None else outbox.delay, context.as_json)
            except SamplerError as error:
                raise click.ClickException(_why(life_pid, str(error), children)) from error
    if report is not None:
        _deliver(
            report.saved_run(name, run_history.history_key(os.getcwd(), ["attach", *command])), save, prints_report
        )
    if outbox is not None and outbox.delay:
        raise click.ClickException(f"The last profiles were not sent. {outbox.delay}")


def _server(context: Context) -> Server | None:
    """Return None if no URL is given, and this user runs no server."""
    try:
        return context.server()
    except ServerUnreachableError:
        if context.url:
            raise
        return None


def _check_writable(path: str) -> None:
    try:
        writable_path(path, "save")
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--save") from error


def _deliver(run: SavedRun, save: str, prints_report: bool) -> None:
    content = encode_run(run)
    if prints_report:
        say("", *(report_lines(run) or [f"phlare: {run.service} had no samples. For its waiting, pass --wall."]))
    with suppress(OSError):  # a container may have no writable home
        run_history.store(run.history_key, run.start_ns, content)
    if save:
        try:
            write_output(Path(save), content, SAVED_RUN)
        except OSError as error:
            raise click.ClickException(f"Cannot save the report to {save}: {error.strerror}.") from error
        say(f"Saved: {save}")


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
        command = [*kept, os.path.abspath(sys.argv[0]), *sys.argv[1:], *[f"--url={url}"] * bool(url)]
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
