"""Runs CPython's own tests with and without the profiler, and fails on a crash or an unexplained difference.

The interpreter needs its ``test`` package: pyenv's builds have it, and Debian's is in libpython3.11-testsuite.
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Collection, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from xml.etree import ElementTree

from tests.integration.agent.receiver import environment, receiving

#: The modules that test what the profiler hooks, or what its threads and signals could disturb.
MODULES = (
    "asyncgen asyncio atexit concurrent_futures context coroutines exceptions faulthandler fork1 gc generators import "
    "importlib monitoring multiprocessing_fork os posix select signal subprocess sys sys_setprofile sys_settrace "
    "thread threading threading_local threadsignals time tracemalloc wait4 warnings weakref"
)
KNOWN: dict[str, str] = tomllib.loads(Path(__file__).with_name("known_differences.toml").read_text("utf-8"))
#: After this time, the test runner prints all stacks and exits.
MODULE_SECONDS = 900
#: Hangs on a busy machine even without a profiler: https://github.com/python/cpython/issues/125451
DEADLOCKING_TEST = "test_processes_terminate"


class CrashError(Exception):
    """The interpreter ended without a report. The message is the end of its output."""


def results(python: Sequence[str], module: str, only: Collection[str] = ()) -> dict[str, str]:
    """Return "passed", "skipped" or "failed" for each test of a module."""
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile() as output:
        report = Path(folder, "report.xml")
        options = [f"--junit-xml={report}", f"--timeout={MODULE_SECONDS}", *(f"--match={name}" for name in only)]
        process = subprocess.Popen(
            [*python, "-m", "test", *options, f"--ignore={DEADLOCKING_TEST}", f"test_{module}"],
            cwd=folder,
            env=environment(),
            stdin=subprocess.DEVNULL,
            stdout=output,  # not a pipe, which the children of a failed run would keep open
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        if (status := process.wait()) < 0 or not report.exists():
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            output.seek(0)
            raise CrashError(f"exit status {status}\n{output.read()[-10_000:].decode(errors='replace')}")
        return read_report(report)


def read_report(report: Path) -> dict[str, str]:
    """Return the result of each test in a JUnit report."""
    # The report quotes the tests' output, with characters that XML forbids.
    root = ElementTree.fromstring(re.sub(rb"&#\w+;|[^\t\n -~]", b"", report.read_bytes()))
    cases = [case for case in root.iter("testcase") if "name" in case.attrib]
    return {f"{case.get('classname', '')}.{case.get('name')}".lstrip("."): _result(case) for case in cases}


def _result(case: ElementTree.Element) -> str:
    tags = {child.tag for child in case}
    return "failed" if tags & {"failure", "error"} else "skipped" if "skipped" in tags else "passed"


def compare(python: str, profiler: Sequence[str], module: str) -> int:
    """Print the differences of one module, and return how many are unexplained. A difference must occur twice."""
    try:
        plain = results([python], module)
    except CrashError as error:
        print(f"{module}: does not run without the profiler: {error}")
        return 1
    try:
        profiled = results([*profiler, python], module)
        if names := sorted(name for name in plain if plain[name] != profiled.get(name)):
            plain_again, again = results([python], module, names), results([*profiler, python], module, names)
            names = [name for name in names if plain_again.get(name, plain[name]) != again.get(name)]
    except CrashError as error:
        print(f"{module}: CRASH or hang under the profiler: {error}")
        return 1
    reasons = {name: next((why for known, why in KNOWN.items() if fnmatchcase(name, known)), "") for name in names}
    print(f"{module}: {len(plain)} tests, {len(names)} differ", flush=True)
    for name, reason in reasons.items():
        print(f"  {name}: {plain[name]} -> {profiled.get(name, 'not run')}: {reason or 'UNEXPLAINED'}", flush=True)
    return sum(not reason for reason in reasons.values())


def add_memory_options(parser: argparse.ArgumentParser) -> None:
    """Accept the memory options of ``phlare run``, and list those given in the attribute ``memory``."""
    for option in ("--memory", "--native-memory"):
        parser.add_argument(
            option, action="append_const", const=option, dest="memory", default=[], help="of phlare run"
        )


def main() -> None:
    parser = argparse.ArgumentParser("make cpython-tests ARGS=", description=__doc__)
    parser.add_argument("modules", nargs="*", help="without the prefix test_")
    parser.add_argument("--python", default=sys.executable)
    add_memory_options(parser)
    options = parser.parse_args()
    listed = subprocess.run([options.python, "-m", "test", "--list-tests"], capture_output=True, text=True).stdout
    modules = options.modules or [
        name for name in MODULES.split() if re.search(rf"(?m)^(test\.)?test_{name}\b", listed)
    ]
    if "test_threading" not in listed:
        parser.error(f"{options.python} has no test suite. Install it, or choose another interpreter with --python.")
    signal.signal(signal.SIGINT, signal.default_int_handler)  # in a background job, the tests would inherit SIG_IGN
    problems = 0
    for module in modules:
        with receiving() as receiver:
            problems += compare(options.python, receiver.phlare_run(*options.memory), module)
            if not receiver.samples:
                sys.exit(f"{module} was not profiled")
    print(f"{problems} crashes and unexplained differences")
    sys.exit(problems > 0)


if __name__ == "__main__":
    main()
