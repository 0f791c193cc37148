"""C++ and Rust programs compiled for tests, and their symbols according to binutils."""

from __future__ import annotations

import re
import subprocess
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from tests.support.clients.toolchains import cached_build, require, run
from tests.support.waiting import HANG_SECONDS

PROGRAMS = Path(__file__).resolve().parents[2] / "recordings" / "programs"
_COMPILERS = {
    "shop.cpp": ("g++", "-g", "-O1", "-Wl,--build-id"),
    "shop.rs": ("rustc", "-g", "-C", "opt-level=1", "-C", "link-arg=-Wl,--build-id"),
}


@dataclass(frozen=True)
class Program:
    """A program with debug information, and a stripped copy as it would run in production."""

    whole: Path
    stripped: Path
    debug: Path  #: the separate debug file
    build_id: str
    address: int  #: address of an instruction of ``add``, inlined into ``load_prices``
    lines: tuple[int, ...]  #: line numbers of the functions at that address, innermost first


@cache
def program(source: str) -> Program:
    """Return a program built from the sources in this folder."""
    compiler, *options = _COMPILERS[source]
    tools = [require(tool) for tool in (compiler, "strip", "objcopy", "readelf", "nm", "addr2line")]

    def build(folder: Path) -> None:
        run([tools[0], *options, str(PROGRAMS / source), "-o", "shop"], folder)
        run(["strip", "-o", "shop.stripped", "shop"], folder)
        run(["objcopy", "--only-keep-debug", "shop", "shop.debug"], folder)

    content = (PROGRAMS / source).read_bytes() + " ".join(_COMPILERS[source]).encode()
    folder = cached_build(f"native-{source}", content, build)
    whole = folder / "shop"
    build_id = re.search(r"Build ID: (\w+)", _output("readelf", "-n", str(whole)))
    assert build_id is not None
    address, lines = _inlined(whole)
    return Program(whole, folder / "shop.stripped", folder / "shop.debug", build_id[1], address, lines)


def _inlined(path: Path) -> tuple[int, tuple[int, ...]]:
    """Return an address at which one function is inlined into another, and the lines of both."""
    (row,) = [
        row for row in _output("nm", "-S", str(path)).splitlines() if "load_prices" in row and " t " in row.lower()
    ]
    start, size = (int(text, 16) for text in row.split()[:2])
    addresses = [hex(address) for address in range(start, start + size)]
    output = _output("addr2line", "-a", "-i", "-f", "-C", "-e", str(path), *addresses)
    for part in reversed(re.split(r"^0x", output, flags=re.MULTILINE)[1:]):
        address, *rest = part.splitlines()
        names, places = rest[::2], rest[1::2]
        if "add" in names[0] and "load_prices" in names[-1]:
            return int(address, 16), tuple(int(place.split(":")[1].split()[0]) for place in places)
    raise AssertionError("the compiler copied nothing into load_prices")


def _output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=HANG_SECONDS).stdout
