"""``phlare dump``: prints what a program is doing right now. Like ``phlare run``, it uses the standard library only."""

from __future__ import annotations

import argparse
import json
import os
import shlex
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import NoReturn

from phlareweb.agent.delivery.procfs import program_start_ns
from phlareweb.agent.delivery.source_files import SourceRequest, read_source
from phlareweb.attach.processes import command_of
from phlareweb.cli.dump_view.collection import collect_dumps, profiled_programs
from phlareweb.cli.dump_view.errors import DumpError
from phlareweb.cli.dump_view.layout import dump_document, dump_lines
from phlareweb.cli.dump_view.peers import Peers
from phlareweb.cli.dump_view.view import DumpView
from phlareweb.cli.run_summary.own_code import OwnCode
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
        dumps = collect_dumps(_only_program() if options.pid is None else options.pid)
    except DumpError as error:
        sys.exit(printable_lines(f"Error: {error}".splitlines()).rstrip())
    source = SourceRequest(program_start_ns(dumps[0].pid), os.geteuid(), os.getegid())
    view = DumpView(dumps, lambda path: read_source(source, path), OwnCode(tuple(dumps[0].packages)), Peers())
    text = json.dumps(dump_document(view)) + "\n" if options.json else printable_lines(dump_lines(view, options.full))
    with suppress(BrokenPipeError):  # as in `phlare dump | head`
        sys.stdout.buffer.write(text.encode(sys.stdout.encoding, "replace"))
        sys.stdout.buffer.flush()
    sys.exit()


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
