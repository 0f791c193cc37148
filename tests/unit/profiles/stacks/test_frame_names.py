"""An unsymbolized frame is named by its binary and its offset in it, so the name is the same in every process."""

from dataclasses import replace

import numpy as np
import pytest

from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.stacks.symbols import merge_profiles
from tests.support.profiles.listings import collapsed
from tests.support.profiles.stack_model import Location, build_profile, plain

LOADED, ELSEWHERE = 0x7F12_3456_0000, 0x7F99_0000_0000


def drawn(location: Location, file_offset: int = 0) -> str:
    profile = build_profile([((*plain("main"), location), 3)])
    offsets = np.where(profile.symbols.mapping_start > 0, np.uint64(file_offset), np.uint64(0))
    ((stack, value),) = collapsed(replace(profile, symbols=replace(profile.symbols, mapping_offset=offsets)))
    assert value == 3
    return stack.removeprefix("main;")


@pytest.mark.parametrize(
    ("location", "name"),
    [
        pytest.param(Location((), 0x401136, (0x400000, "/usr/bin/app")), "app+0x401136", id="a fixed program"),
        pytest.param(Location((), LOADED + 0x136, (LOADED, "/lib/libc.so.6")), "libc.so.6+0x2136", id="a library"),
        pytest.param(Location((), LOADED - 1, (LOADED, "libc.so.6")), "libc.so.6+0x7f123455ffff", id="outside of it"),
        pytest.param(
            Location((), 0xFFFF_FFFF_8100_0000, (0, "[kernel]")), "[kernel]+0xffffffff81000000", id="a kernel"
        ),
        pytest.param(Location((), 16, (4096, "C:\\app\\x.dll")), "x.dll+0x10", id="a path of Windows"),
        pytest.param(Location((), 0, (4096, "/usr/bin/app")), "[app]", id="only a file"),
        pytest.param(Location((), 0, (4096, "[vdso]")), "[vdso]", id="only a file that is none"),
        pytest.param(Location((), 0x10), "0x10", id="only an address"),
        pytest.param(Location(()), "[unknown]", id="nothing"),
        pytest.param(Location((("", "", 0),), 0x10, (4096, "app")), "app+0x10", id="a function without a name"),
        pytest.param(Location((("f", "", 0),), 0x10, (4096, "app")), "f", id="a function with one"),
    ],
)
def test_name_of_an_unsymbolized_frame(location: Location, name: str) -> None:
    assert drawn(location, file_offset=0x2000) == name


def test_processes_that_loaded_a_library_elsewhere_share_its_frames() -> None:
    parts = [build_profile([((Location((), start + 16, (start, "lib.so")),), 5)]) for start in (LOADED, ELSEWHERE)]
    assert top_functions(merge_profiles(parts)) == [("lib.so+0x10", 10, 10)]
