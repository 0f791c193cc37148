"""Chooses the processes to show, and gets their dumps from their uploaders or from their memory."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable, Sequence
from contextlib import ExitStack

from phlareweb.agent.delivery.dumps import EntryKind, ProcessDump, decode_dump, dump_address, profiled_pids
from phlareweb.agent.delivery.procfs import parent_pid, read_file
from phlareweb.agent.delivery.protocol import peer_uid
from phlareweb.attach import processes
from phlareweb.cli.dump_view.errors import DumpError

#: An uploader waits up to 7 s for a process that does not respond.
_RESPONSE_SECONDS = 10.0


def profiled_programs() -> list[list[int]]:
    """Return the pids of each profiled program that this user may see, its first process first."""
    pids = {pid for pid in _other_profiled_pids() if _user(pid) is not None and _is_own(pid)}
    programs: dict[int, list[int]] = {}
    for pid in sorted(pids):
        root = [pid, *(ancestor for ancestor in _ancestors(pid) if ancestor in pids)][-1]
        programs.setdefault(root, [root]).extend([pid] * (pid != root))
    return list(programs.values())


def collect_dumps(pid: int, meanwhile: Callable[[], object] = lambda: None) -> list[ProcessDump]:
    """Return the dumps of a process and of its Python descendants. Raises DumpError.

    ``meanwhile`` is called while profiled processes take their dumps.
    """
    if not processes.is_running(pid):
        raise DumpError(f"There is no process {pid}. Inside a container, only the container's own are visible.")
    profiled = [other for other in sorted(_other_profiled_pids()) if other == pid or pid in _ancestors(other)]
    profiled.sort(key=lambda other: other != pid)
    if not profiled:
        from phlareweb.cli.dump_view.unprofiled import read_program

        return read_program(pid)
    if not (own := list(filter(_is_own, profiled))):
        raise DumpError(f"Process {profiled[0]} belongs to another user. Run this command as that user, or as root.")
    if not (dumps := [dump if dump.has_threads else _with_threads(dump) for dump in _request(own, meanwhile)]):
        raise DumpError(f"The profiler of process {own[0]} does not respond. The process may have just ended.")
    if missing := len(profiled) - len(dumps):
        note = f"{missing} more of its processes did not respond, or belong to another user."
        dumps[0] = dumps[0]._replace(notes=[*dumps[0].notes, note])
    return dumps


def _other_profiled_pids() -> set[int]:
    """In a shell below ``phlare run``, this command is profiled itself."""
    return profiled_pids() - {os.getpid()}


def _request(pids: Sequence[int], meanwhile: Callable[[], object]) -> list[ProcessDump]:
    """Connect for all processes first, so that they take their dumps at the same time."""
    with ExitStack() as stack:
        connections = []
        for pid in pids:
            connection = stack.enter_context(socket.socket(socket.AF_UNIX))
            connection.settimeout(_RESPONSE_SECONDS)
            # Any user can bind an abstract address.
            if connection.connect_ex(dump_address(pid)) == 0 and peer_uid(connection) in (0, os.geteuid(), _user(pid)):
                connections.append(connection)
        meanwhile()
        return [dump for dump in map(_receive, connections) if dump is not None]


def _receive(connection: socket.socket) -> ProcessDump | None:
    try:
        with connection.makefile("rb") as file:
            return decode_dump(file.read())
    except (OSError, ValueError):
        return None


def _with_threads(dump: ProcessDump) -> ProcessDump:
    """Add the threads that the profiler could not read, from the process's memory."""
    from phlareweb.cli.dump_view.unprofiled import read_process

    try:
        read = read_process(dump.pid)
    except DumpError as error:
        return dump._replace(notes=[*dump.notes, *str(error).splitlines()])
    calls = [entry for entry in dump.entries if entry.kind is EntryKind.CALL]
    return dump._replace(entries=[*(read.entries if read else ()), *calls])


def _user(pid: int) -> int | None:
    """Return the effective user. After ``setuid``, the files of a process in ``/proc`` belong to root."""
    fields = read_file(pid, "status").partition(b"\nUid:")[2].split(maxsplit=2)
    return int(fields[1]) if fields else None


def _is_own(pid: int) -> bool:
    return os.geteuid() in (0, _user(pid))


def _ancestors(pid: int) -> list[int]:
    """Return the parent first."""
    found: list[int] = []
    while (pid := parent_pid(pid) or 0) and pid not in found:
        found.append(pid)
    return found
