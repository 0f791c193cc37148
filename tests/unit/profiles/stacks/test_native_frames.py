"""Native frames are symbolized if their binary is known, and are shown as addresses in the binary otherwise."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from ingest.profiles.stacks.addresses import CodeAddress, NativeFrame
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.native_frames import name_frames_of_locations, name_frames_of_names
from ingest.profiles.stacks.projection import project_by_name
from ingest.profiles.stacks.symbols import merge_profiles
from tests.support.profiles.stack_model import Location, build_profile, plain, read_profile, with_build_id

LOADED = 0x7F12_3456_0000
KNOWN = {
    CodeAddress("abcdef01", 0x1136, False): (
        NativeFrame("add", "_Z3add", "shop.cpp", 7),
        NativeFrame("total", "", "shop.cpp", 20),
    ),
    CodeAddress("abcdef01", 0x136, True): (NativeFrame("offset"),),
}


def frames_of(places: Sequence[CodeAddress]) -> list[tuple[NativeFrame, ...]]:
    return [KNOWN.get(place, ()) for place in places]


def native(address: int, start: int = 0, build_id: str = "ABCDEF01", value: int = 3) -> StackProfile:
    """Return one stack: a named function that called native code."""
    profile = build_profile([((*plain("main"), Location((), address, (start, "/usr/lib/libshop.so"))), value)])
    return replace(profile, symbols=with_build_id(profile.symbols, build_id))


def by_name(*profiles: StackProfile) -> dict[str, int]:
    """Return the stacks that a query draws of these sources."""
    parts = [project_by_name(one.symbols, one.node_self, keep_places=True) for one in profiles]
    named = name_frames_of_names(merge_profiles(parts), frames_of)
    return {
        ";".join(one.functions[0][0] for one in stack): value for stack, value in read_profile(named).items() if value
    }


@pytest.mark.parametrize(
    ("profile", "stack"),
    [
        pytest.param(native(0x1136), "main;total;add", id="with inlined functions"),
        pytest.param(native(LOADED + 0x136, LOADED), "main;offset", id="by its offset in the file"),
        pytest.param(native(0x1137), "main;libshop.so+0x1137", id="an unknown place"),
        pytest.param(native(0x1136, build_id="0123"), "main;libshop.so+0x1136", id="an unknown binary"),
        pytest.param(native(0x1136, build_id="go/build"), "main;libshop.so+0x1136", id="no GNU build id"),
    ],
)
def test_a_stack_by_name(profile: StackProfile, stack: str) -> None:
    assert by_name(profile) == {stack: 3}


def test_unsymbolized_addresses_of_two_builds_are_one_frame() -> None:
    assert by_name(native(0x10, build_id="aa"), native(0x10, build_id="bb")) == {"main;libshop.so+0x10": 6}


def test_names_of_users_stay_what_they_are() -> None:
    odd = build_profile([(plain("a\0b", "x+0x1\0\0a"), 2)])
    assert by_name(odd) == {"a\0b;x+0x1\0\0a": 2}


def test_a_profile_with_addresses_keeps_them_beside_functions_files_and_lines() -> None:
    ((stack, value),) = read_profile(name_frames_of_locations(native(0x1136), frames_of)).items()
    assert value == 3
    assert stack[1] == Location((("add", "shop.cpp", 7), ("total", "shop.cpp", 20)), 0x1136, (0, "/usr/lib/libshop.so"))


def test_profile_with_only_unknown_addresses_has_no_functions() -> None:
    unknown = native(0x10)
    assert read_profile(name_frames_of_locations(unknown, frames_of)) == read_profile(unknown)
