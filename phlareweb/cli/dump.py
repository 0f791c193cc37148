"""``phlare dump``: prints what a program is doing right now. Like ``phlare run``, it uses the standard library only."""

from __future__ import annotations

import argparse
import shlex
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NoReturn

from phlareweb.agent.delivery.dumps import ProcessDump
from phlareweb.attach.processes import command_of
from phlareweb.cli.dump_view.collection import collect_dumps, profiled_programs
from phlareweb.cli.dump_view.errors import DumpError
from phlareweb.common.text.terminal import printable_lines

SUMMARY = "Show what a running Python program is doing right now, and why it is stuck: phlare dump"
_DETAILS = (
    "For a program under phlare run or agent.start, this needs no server and no privileges, and shows the holders of "
    "locks. Any other Python process needs the permission to trace it, and shows less."
)
_MAX_COMMAND_CHARS = 100


def dump(arguments: Sequence[str]) -> NoReturn:
    """Print the dump that ``arguments`` ask for, and exit."""
    options = _parser().parse_args(arguments)
    try:
        dumps = collect_dumps(_only_program() if options.pid is None else options.pid, meanwhile=_load_formatter)
    except DumpError as error:
        sys.exit(printable_lines(f"Error: {error}".splitlines()).rstrip())
    text = _load_formatter()(dumps, options.json, options.full)
    with suppress(BrokenPipeError):  # as in `phlare dump | head`
        sys.stdout.buffer.write(text.encode(sys.stdout.encoding, "replace"))
        sys.stdout.buffer.flush()
    sys.exit()


def _load_formatter() -> Callable[[Sequence[ProcessDump], bool, bool], str]:
    """The import takes about as long as the wait for a GIL that is not released, so it is done during that wait."""
    from phlareweb.cli.dump_view.output import dump_text

    return dump_text


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser("phlare dump", description=SUMMARY, epilog=_DETAILS, allow_abbrev=False)
    add = parser.add_argument
    add(
        "pid",
        nargs="?",
        type=int,
        metavar="PID",
        help="The process to show, with its workers. Default: your only profiled program.",
    )
    add("--full", action="store_true", help="Show all threads and tasks, also idle ones, with all their frames.")
    add("--json", action="store_true", help="Print JSON.")
    return parser


def _only_program() -> int:
    """Return the first process of this user's only profiled program. Raises DumpError, which lists several."""
    programs = profiled_programs()
    if not programs:
        raise DumpError("None of your programs is being profiled. Give the PID of any Python process.")
    if len(programs) == 1:
        return programs[0][0]
    rows = [
        f"  {first}  {shlex.join(command_of(first))[:_MAX_COMMAND_CHARS]}" + f" (and {len(rest)} more)" * bool(rest)
        for first, *rest in programs
    ]
    raise DumpError("\n".join(["Several programs are being profiled. Give the PID of one:", *rows]))
