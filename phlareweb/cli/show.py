"""``phlare show``: prints a saved run. Like ``phlare run``, it uses the standard library only."""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

from phlareweb.cli.run_summary import run_history
from phlareweb.cli.run_summary.comparison import compare_runs
from phlareweb.cli.run_summary.documents import Document, comparison_document, neighbours_document, run_document
from phlareweb.cli.run_summary.layout import comparison_lines, neighbour_lines, report_lines
from phlareweb.cli.run_summary.neighbours import NoMatchError, find_neighbours
from phlareweb.cli.run_summary.page import run_page
from phlareweb.cli.run_summary.regrouping import with_own_code
from phlareweb.cli.run_summary.run_history import LAST
from phlareweb.cli.run_summary.saved_run import SavedRun, SavedRunError, read_run
from phlareweb.common.text.terminal import printable_lines
from phlareweb.host.output_files import write_output

SUMMARY = "Print a run that phlare run has saved, or compare two: phlare show last"


def show(arguments: Sequence[str]) -> NoReturn:
    """Print what ``arguments`` ask for, and exit."""
    parser = _parser()
    options = parser.parse_intermixed_args(arguments)
    if options.name and (options.against or options.html):
        parser.error("FUNCTION cannot be combined with --against or --html")
    try:
        output = _output(options)
    except (SavedRunError, NoMatchError) as error:
        sys.exit(printable_lines([f"Error: {error}."]).rstrip())

    text = printable_lines(output) if isinstance(output, list) else json.dumps(output) + "\n"
    with suppress(BrokenPipeError):  # as in `phlare show last | head`
        sys.stdout.buffer.write(text.encode(sys.stdout.encoding, "replace"))
        sys.stdout.buffer.flush()
    sys.exit()


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser("phlare show", description=SUMMARY, allow_abbrev=False)
    add = parser.add_argument
    add("run", metavar="FILE", help="A file of phlare run --save, or last for the latest run in this folder.")
    add(
        "name",
        nargs="?",
        metavar="FUNCTION",
        help="Show the callers, callees and costly expressions of a function or a line: parse, "
        "Parser.parse, job.py:main or job.py:12.",
    )
    add(
        "--against",
        metavar="FILE",
        help="Compare with another saved run. With last, that is the run of the same command before the shown one.",
    )
    add(
        "--tree",
        action=argparse.BooleanOptionalAction,
        help="Begin with the tree of your lines. Default: only if no few lines dominate.",
    )
    add(
        "--packages",
        metavar="NAME,...",
        default=os.environ.get("PHLARE_AGENT_PACKAGES", ""),
        help="Count these installed packages as your code (PHLARE_AGENT_PACKAGES).",
    )
    add("--html", metavar="FILE", help="Also save tables and flame graphs; with --against, differential ones.")
    add("--json", action="store_true", help="Print JSON.")
    return parser


def _output(options: argparse.Namespace) -> list[str] | Document:
    """Return the lines or the document to print. Raises SavedRunError and NoMatchError."""
    run = _read(_latest_path() if options.run == LAST else Path(options.run), options.packages)
    if options.tree is not None:
        run = replace(run, has_tree=options.tree)
    if options.name:
        found = find_neighbours(run, options.name)
        return neighbours_document(run, found) if options.json else neighbour_lines(run, found)
    comparison = None
    if options.against:
        path = run_history.preceding(run.history_key, run.start_ns) if options.against == LAST else options.against
        if path is None:
            raise SavedRunError(f"no earlier run of this command is saved, so {run.title} has no baseline")
        comparison = compare_runs(run, _read(Path(path), options.packages))
    if options.html:
        try:
            write_output(Path(options.html), run_page(run, comparison).encode(), "html")
        except OSError as error:
            raise SavedRunError(f"cannot write to {options.html}: {error.strerror}") from error
    if comparison is not None:
        return comparison_document(comparison) if options.json else comparison_lines(comparison)
    return run_document(run) if options.json else report_lines(run) or [f"{run.title} ended before the first sample."]


def _read(path: Path, package_list: str) -> SavedRun:
    """Read a run, and count the packages in the comma-separated list as the user's code, if it has any."""
    run = read_run(path)
    packages = tuple(filter(None, map(str.strip, package_list.split(","))))
    return with_own_code(run, run.own_code._replace(packages=packages)) if packages else run


def _latest_path() -> Path:
    if (path := run_history.latest_in(os.path.abspath(os.curdir))) is None:
        raise SavedRunError("no run is saved for this folder. Start one with phlare run")
    return path
