"""Whether two commands find a regression without a server: ``make bench ARGS=loop``.

Each regression is planted in a package from PyPI, in a scratch environment. The commands are ``phlare run --save``
before the edit and ``phlare run --against`` after it. Runs of unchanged code are compared while other processes use all
cores.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import cycle, islice, pairwise
from pathlib import Path
from typing import NamedTuple

from tests.bench.bench_end_to_end import show
from tests.bench.planted_regressions import REGRESSIONS, REQUIREMENTS, WORKLOADS, Regression, write_inputs
from tests.bench.size import sized
from tests.support.cluster.cluster import ROOT, clean_environment, free_port

_TOP_PLACES = 3
#: A row of a comparison or its detail, with the position of its line.
_PLACE = re.compile(r"^(?:  [+-]|      much of it in ).*? \((\S+):(\d+)\)( in the baseline)?", re.MULTILINE)


class Project(NamedTuple):
    """A folder with the inputs of the workloads, and an environment with their packages."""

    folder: Path

    @property
    def packages(self) -> Path:
        return next(self.folder.glob("env/lib/python*/site-packages"))

    def execute(self, *command: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = clean_environment() | {"PYTHONPATH": str(ROOT), "XDG_CACHE_HOME": str(self.folder / "cache")}
        environment["PATH"] = os.pathsep.join([str(self.folder / "env" / "bin"), os.environ["PATH"]])
        return subprocess.run(command, cwd=self.folder, env=environment | variables, capture_output=True, text=True)

    def phlare(self, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run the command as on a machine without a server, even if this one has a server."""
        start = (
            f"from phlareweb.host import local_servers; local_servers.DEFAULT_URL = 'http://127.0.0.1:{free_port()}'\n"
            "local_servers.running = list\nfrom phlareweb.entry import phlare; phlare()"
        )
        return self.execute(sys.executable, "-SP", "-c", start, *arguments, **variables)

    def profile(self, package: str, *options: str) -> str:
        """Return the report of a workload. A script's package is declared, as an editable installation would be."""
        command = WORKLOADS[package]
        variables = {"PHLARE_AGENT_PACKAGES": package} if command[0] == "python" else {}
        done = self.phlare("run", *options, "--", *command, **variables)
        assert done.returncode == 0, done.stderr
        return done.stderr

    @contextmanager
    def planted(self, regression: Regression) -> Iterator[None]:
        path = self.packages / regression.file
        original = path.read_text("utf-8")
        assert original.count(regression.old) == 1, regression.name
        self._write(path, original.replace(regression.old, regression.new))
        try:
            yield
        finally:
            self._write(path, original)

    def _write(self, path: Path, text: str) -> None:
        """Compiling the file would be a change of its own."""
        path.write_text(text, "utf-8")
        self.execute("python", "-m", "compileall", "-fq", str(path)).check_returncode()


def _prepare(folder: Path, requirements: Sequence[str]) -> Project:
    if not (folder / "env").exists():
        subprocess.run([sys.executable, "-m", "venv", folder / "env"], check=True)
        subprocess.run([folder / "env" / "bin" / "pip", "install", "--quiet", *requirements], check=True)
    write_inputs(folder)
    return Project(folder)


def _rank(project: Project, regression: Regression, report: str) -> int:
    """Return the first place of the report that has the true line, counted from 1, or 0."""
    lines = (project.packages / regression.file).read_text("utf-8").splitlines()
    for rank, (file, line, is_old) in enumerate(_PLACE.findall(report), 1):
        if not is_old and regression.file.endswith(f"/{file}") and regression.line in lines[int(line) - 1]:
            return rank
    return 0


def _show_regressions(project: Project, regressions: Sequence[Regression]) -> list[str]:
    reports, found = [], 0
    for regression in regressions:
        reports.append(project.profile(regression.package, "--save", "before.run"))
        with project.planted(regression):
            reports.append(project.profile(regression.package, "--against", "before.run"))
            rank = _rank(project, regression, reports[-1])
        found += 0 < rank <= _TOP_PLACES
        print(reports[-1], file=sys.stderr)
        show(f"{regression.package}: {regression.name}", rank, "place", note="0 is none")
    show("planted lines among the first three places", 100 * found / len(regressions), "%", ">= 90")
    return reports


def _show_false_claims(project: Project, packages: Sequence[str], comparisons: int, rivals: int) -> None:
    """Each run is compared with the preceding one of its package."""
    runs: dict[str, list[str]] = {package: [] for package in packages}
    with ExitStack() as stack:
        for _ in range(rivals):
            rival = stack.enter_context(subprocess.Popen(["timeout", "1800", "sh", "-c", "while :; do :; done"]))
            stack.callback(rival.terminate)
        for number, package in enumerate(islice(cycle(packages), comparisons + len(packages))):
            runs[package].append(f"{package}-{number}.run")
            project.profile(package, "--save", runs[package][-1])
    results = [
        json.loads(project.phlare("show", after, "--against", before, "--json").stdout)
        for files in runs.values()
        for before, after in pairwise(files)
    ]
    ratios = [result["cpu_ns"] / result["baseline"]["cpu_ns"] for result in results]
    claims = sum(bool(result["has_changed"]) for result in results)
    note = f"{claims} of {len(results)}; ratios of CPU time from {min(ratios):.2f} to {max(ratios):.2f}"
    show("comparisons of unchanged code that claim a change", 100 * claims / len(results), "%", "<= 5", note)
    unsure = sum(result["verdict"] == "unsure" for result in results)
    show("comparisons of unchanged code that are unsure", 100 * unsure / len(results), "%")


def _show_exit(project: Project, repetitions: int) -> None:
    """The script prints the time of its last statement, and fails."""
    (project.folder / "short.py").write_text("import time\nsum(range(10**7))\nprint(time.monotonic())\nexit(3)\n")

    def exit_seconds(done: subprocess.CompletedProcess[str]) -> float:
        assert done.returncode == 3, done.stderr
        return time.monotonic() - float(done.stdout)

    added = [
        exit_seconds(project.phlare("run", "--against", "last", "--", "python", "short.py"))
        - exit_seconds(project.execute("python", "short.py"))
        for _ in range(repetitions)
    ]
    show("added to the exit of a short script", statistics.median(added), "s", "<= 0.3")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--folder", type=Path, help="keeps the environment and the runs; default: a temporary one")
    parser.add_argument("--regressions", type=int, nargs="*", default=sized(range(len(REGRESSIONS)), [0]))
    parser.add_argument("--comparisons", type=int, default=sized(20, 1))
    parser.add_argument("--rivals", type=int, default=sized(os.cpu_count(), 0), help="processes that use a core each")
    options = parser.parse_args()
    regressions = [REGRESSIONS[number] for number in options.regressions]
    packages = sized(list(WORKLOADS), [REGRESSIONS[0].package])
    with tempfile.TemporaryDirectory() as temporary:
        project = _prepare(options.folder or Path(temporary), [pin for name in packages for pin in REQUIREMENTS[name]])
        if regressions:
            reports = _show_regressions(project, regressions)
            show("longest report", max(len(report.strip().splitlines()) for report in reports), "lines", "<= 40")
        if options.comparisons:
            _show_false_claims(project, packages, options.comparisons, options.rivals)
        _show_exit(project, sized(7, 1))


if __name__ == "__main__":
    main()
