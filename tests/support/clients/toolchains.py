"""Builds or installs clients for the tests, once, in the user's cache folder.

If a toolchain is missing or a registry is unreachable, the test is skipped with the reason.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

#: A slow machine that shares its cores compiles for minutes.
_TIMEOUT_SECONDS = 900
#: Variables that halve Go's compile time at the cost of slower code. Building a program with other values would
#: recompile the whole library.
QUICK_GO = {
    "CGO_ENABLED": "0",
    "GOFLAGS": "-trimpath -buildvcs=false '-gcflags=all=-N -l -dwarf=false' '-ldflags=-s -w'",
}


def cache_dir() -> Path:
    """Return the folder for what tests download and build: ``PHLARE_TEST_CACHE``, or one in the user's cache."""
    named = os.environ.get("PHLARE_TEST_CACHE")
    return (
        Path(named) if named else Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "phlareweb-tests"
    )


def require(tool: str) -> str:
    """Return the path of a tool, or skip the test if the tool is not installed."""
    path = shutil.which(tool)
    if path is None:
        pytest.skip(f"{tool} is not installed")
    return path


def cached_build(name: str, content: bytes, make: Callable[[Path], None]) -> Path:
    """Return a cached folder, calling ``make`` to fill it if necessary. ``content`` is the cache key."""
    folder = cache_dir() / f"{name}-{hashlib.sha256(content).hexdigest()[:16]}"
    stamp = folder / ".complete"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another worker may be making it
        if not stamp.exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            make(folder)
            stamp.touch()
    return folder


def run(command: Sequence[str], folder: Path, **variables: str) -> None:
    """Run a build step. On failure, usually an unreachable registry, skip the test with the end of the output."""
    environment = {**os.environ, **variables}
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, timeout=_TIMEOUT_SECONDS, check=False
    )
    if done.returncode:
        said = (done.stderr or done.stdout).strip()
        pytest.skip(f"{' '.join(command[:3])} failed: {said[-300:]}")


def python_with(*requirements: str, python: str = sys.executable) -> Path:
    """Return the interpreter of an environment of ``python`` that has these pinned packages and nothing else."""
    # An environment links to its base interpreter, so a checkout that has another one cannot share it.
    base = os.path.realpath(python)

    def install(folder: Path) -> None:
        run([base, "-m", "venv", "--without-pip", "."], folder)
        into = [sys.executable, "-m", "pip", "--python=bin/python", "install", "--quiet"]
        run([*into, "--disable-pip-version-check", *requirements], folder)

    return cached_build("python", "\n".join([base, *requirements]).encode(), install) / "bin" / "python"


def python_with_pins(requirements: Path) -> Path:
    """Return the interpreter of an environment that has the packages of a requirements file."""
    lines = requirements.read_text("utf-8").splitlines()
    return python_with("--no-compile", *(line for line in lines if line and not line.startswith("#")))


def maven_jar(artifact: str, sha256: str) -> Path:
    """Return the Maven artifact ``group:name:version``, exactly the file that the test was written for."""
    maven = require("mvn")

    def fetch(folder: Path) -> None:
        run([maven, "-q", "-B", "dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={folder}"], folder)

    (jar,) = cached_build("jar", artifact.encode(), fetch).glob("*.jar")
    assert hashlib.sha256(jar.read_bytes()).hexdigest() == sha256
    return jar


def java_classes(source: Path) -> Path:
    """Compile a Java source file and return the folder with its classes."""
    javac = require("javac")
    return cached_build(
        "classes", source.read_bytes(), lambda folder: run([javac, "-d", str(folder), str(source)], folder)
    )


def go_program(source: Path) -> Path:
    """Build the Go module in ``source`` and return the executable."""
    go = require("go")
    content = b"".join(path.read_bytes() for path in sorted(source.glob("*")))

    def build(folder: Path) -> None:
        run([go, "build", "-o", str(folder / "program"), "."], source, **QUICK_GO)

    return cached_build("go", content, build) / "program"


def node_project(source: Path) -> Path:
    """Return a copy of the Node project in ``source``, with the packages of its lock file installed."""
    npm = require("npm")
    require("node")
    content = b"".join(path.read_bytes() for path in sorted(source.glob("*")))

    def install(folder: Path) -> None:
        for path in source.glob("*"):
            shutil.copy(path, folder)
        run([npm, "ci", "--no-audit", "--no-fund"], folder)

    return cached_build("node", content, install)


def conda_program(name: str, package: str) -> Path:
    """Return a program from the ``PATH``, or else from a pinned package of conda-forge."""
    if (installed := shutil.which(name)) is not None:
        return Path(installed)
    conda = require(os.environ.get("CONDA", "micromamba"))

    def install(folder: Path) -> None:
        options = ["--quiet", "--yes", "--override-channels", "--channel=conda-forge", f"--prefix={folder / 'env'}"]
        run([conda, "create", *options, package], folder)

    return cached_build("conda", package.encode(), install) / "env" / "bin" / name
