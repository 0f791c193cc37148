"""Installs the dependencies of the server and of the client on first use, without changing an application's
environment.

The distribution does not declare these dependencies, because projects that install it for the profiler have their own
versions of Django, Celery and urllib3. Missing packages are installed into a private virtual environment in the user's
cache folder. There is one exception: if the current environment contains no other packages, the server's dependencies
are installed directly into it. When an upgrade of phlareweb raises a pin, the new version goes into the private
environment, because the installed version may be one that an application needs.

This module imports only the standard library.
"""

from __future__ import annotations

import fcntl
import importlib
import importlib.util
import os
import re
import site
import subprocess
import sys
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from phlareweb.host.user_folders import user_cache_folder

#: The dependencies of ``phlare`` and their minimum versions. The ``client`` extra installs these.
CLIENT_MINIMUMS = {"click": "8.2", "protobuf": "7.35.1", "py-spy": "0.4.4", "tqdm": "4.66", "urllib3": "2.6.3"}
#: An environment counts as dedicated to the server if it has only these tools and the server's packages.
_TOOLS = frozenset({"packaging", "phlareweb", "pip", "setuptools", "uv", "wheel"})
#: This file makes the original environment's packages importable in the private environment. The private environment's
#: own packages take precedence.
_LINK = "phlareweb-origin.pth"
_PIN = re.compile(r"(?P<name>[\w.-]+)(?:\[[\w,-]+\])?==(?P<version>[^\s;]+)")
_PYTHON_MARKER = re.compile(r'; python_version (?P<operator><|>=) "(?P<version>[0-9.]+)"$')
_PROGRESS_STEP = 10  #: packages between two progress lines


@dataclass(frozen=True, slots=True)
class Pin:
    """One line of requirements.txt."""

    name: str  #: normalized
    version: str
    line: str

    @property
    def is_for_all(self) -> bool:
        """Whether the pin applies to all platforms (it has no environment marker)."""
        return ";" not in self.line


@dataclass(frozen=True, slots=True)
class Needs:
    """The packages that a command imports."""

    extra: str  #: the extra of the distribution that installs them
    pins: Sequence[Pin]
    minimums: Mapping[str, str] = field(default_factory=dict)  #: for the other packages, the pin is the minimum


def server_needs(requirements: Path) -> Needs:
    """Return all packages of a requirements file."""
    return Needs("server", list(read_pins(requirements.read_text(encoding="utf-8"))))


def client_needs(requirements: Path) -> Needs:
    """Return the packages that the ``phlare`` command needs. Its subcommand ``phlare run`` needs no packages."""
    pins = [pin for pin in server_needs(requirements).pins if pin.name in CLIENT_MINIMUMS]
    return Needs("client", pins, CLIENT_MINIMUMS)


def read_pins(requirements: str, python: tuple[int, int] = sys.version_info[:2]) -> Iterator[Pin]:
    """Yield the pins of a requirements file for one version of Python. Other markers are left to pip."""
    for line in map(str.rstrip, requirements.splitlines()):
        marker = _PYTHON_MARKER.search(line)
        applies = marker is None or (python < _numbers(marker["version"])) == (marker["operator"] == "<")
        if applies and (found := _PIN.match(line)):
            yield Pin(_normalized(found["name"]), found["version"], found[0] if marker else line)


def installed_versions(folders: Iterable[str]) -> dict[str, str]:
    """Return the version of each package in ``folders``, taken from the name of its metadata directory.

    Reading the metadata itself, as ``importlib.metadata`` does, would add 0.1 s to every command.
    """
    found: dict[str, str] = {}
    for folder in folders:
        try:
            entries = os.listdir(folder or ".")
        except OSError:
            continue
        for entry in entries:
            stem, _, kind = entry.rpartition(".")
            if kind in ("dist-info", "egg-info"):
                name, _, version = stem.partition("-")
                found.setdefault(_normalized(name), version.partition("-")[0])
    return found


def is_ready(needs: Needs) -> bool:
    """Return whether :func:`ensure` would install nothing."""
    return _is_satisfied(needs, sys.path) or _is_satisfied(needs, [str(_site_packages(_private_prefix())), *sys.path])


def ensure(needs: Needs) -> str:
    """Install missing and outdated packages. Return the interpreter for the command, or "" to use the current one.

    Exits with a message if the installation fails, unless the server can still start with older versions.
    """
    if _is_satisfied(needs, sys.path):
        return ""
    installed = installed_versions(sys.path)
    pinned = {pin.name: pin.version for pin in needs.pins}
    is_dedicated = all(pinned.get(name) == version or name in _TOOLS for name, version in installed.items())
    if needs.extra == "server" and is_dedicated and importlib.util.find_spec("pip"):
        _install(needs, sys.executable, sys.prefix, installed)
        site.main()  # pip may have created the user site directory, if the system one is read-only
        importlib.invalidate_caches()
        return ""
    prefix = _private_prefix()
    python = str(prefix / "bin" / "python")
    if python == sys.executable:
        if _can_start(needs, installed):
            return ""  # the update has just failed, with a warning
        sys.exit(f"phlareweb: packages are missing from its private environment. Delete {prefix} and try again.")
    try:
        prefix.mkdir(parents=True, exist_ok=True)
        with (prefix / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not (_site_packages(prefix) / _LINK).exists():
                _create_environment(prefix)
            folders = [str(_site_packages(prefix)), *sys.path]
            if not _is_satisfied(needs, folders):
                _install(needs, python, str(prefix), installed_versions(folders))
    except (OSError, subprocess.CalledProcessError) as error:
        _report_failure(needs, installed, f"cannot create {prefix}: {error}")
        return ""
    return python


def _is_satisfied(needs: Needs, folders: Iterable[str]) -> bool:
    installed = installed_versions(folders)
    return all(
        _numbers(installed[pin.name]) >= _numbers(needs.minimums.get(pin.name, pin.version))
        if pin.name in installed
        else not pin.is_for_all
        for pin in needs.pins
    )


def _private_prefix() -> Path:
    """Return the path of the private virtual environment. The path depends on ``sys.prefix`` and the Python version."""
    if (_site_packages(Path(sys.prefix)) / _LINK).exists():
        return Path(sys.prefix)
    name = f"{zlib.crc32(os.fsencode(sys.prefix + sys.version)):08x}"
    return user_cache_folder() / "environments" / name


def _site_packages(prefix: Path) -> Path:
    return prefix / "lib" / f"python{sys.version_info.major}.{sys.version_info.minor}{sys.abiflags}" / "site-packages"


def _create_environment(prefix: Path) -> None:
    options = ["--without-pip"] if importlib.util.find_spec("pip") else []
    subprocess.run([sys.executable, "-m", "venv", *options, str(prefix)], check=True, stdout=sys.stderr)
    folders = [*([site.getusersitepackages()] if site.ENABLE_USER_SITE else []), *site.getsitepackages()]
    lines = [f"import site; site.addsitedir({folder!a})\n" for folder in folders]
    (_site_packages(prefix) / _LINK).write_text("".join(lines), encoding="ascii")


def _install(needs: Needs, python: str, prefix: str, installed: Mapping[str, str]) -> None:
    """Run pip, and print progress to stderr."""
    lines = [pin.line for pin in needs.pins if installed.get(pin.name) != pin.version]
    print(
        f"phlareweb: installing {len(lines)} packages into {prefix}; this happens once per version.",
        file=sys.stderr,
    )
    options = ["--no-input", "--disable-pip-version-check", "--root-user-action=ignore", "--progress-bar=off"]
    options.append("--no-warn-conflicts")  # conflicts with the application's packages do not matter
    if not sys.dont_write_bytecode:
        # Precompiling takes a third of the installation time, and Python compiles modules on import anyway.
        options.append("--no-compile")
    command = [python, "-m", "pip", "install", *options, *lines]
    collected = 0
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, errors="replace") as pip:
        for line in pip.stdout or ():
            if line.startswith("Collecting "):
                collected += 1
                if collected % _PROGRESS_STEP == 0:
                    print(f"phlareweb: {collected} of {len(lines)} downloaded", file=sys.stderr)
            elif line.startswith("Installing collected packages"):
                print("phlareweb: unpacking them", file=sys.stderr)
    if pip.returncode != 0:
        _report_failure(needs, installed, f"pip exited with status {pip.returncode}; its reason is above")


def _can_start(needs: Needs, installed: Mapping[str, str]) -> bool:
    """Return whether the server has some version of each package, so that a host without an index can still run it."""
    return needs.extra == "server" and all(pin.name in installed for pin in needs.pins if pin.is_for_all)


def _report_failure(needs: Needs, installed: Mapping[str, str], reason: str) -> None:
    """Warn if the command can start with the ``installed`` versions; otherwise exit."""
    message = (
        f"phlareweb: the packages it needs could not be installed ({reason}).\n"
        f"Install phlareweb with the extra [{needs.extra}], preferably in a virtual environment of its own."
    )
    if not _can_start(needs, installed):
        sys.exit(message)
    print(f"{message}\nContinuing with the older versions that are installed.", file=sys.stderr)


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"[0-9]+", version)[:3]))


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()
