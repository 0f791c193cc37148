"""Functions for native code, put into a profile by whoever knows what lies where in a binary.

Profiles by name have no addresses. Where their sources were asked to keep places
(:attr:`~ingest.profiles.sample_filter.SampleFilter.keep_places`), the name of a frame that has none is

    ``libc.so.6+0x9a3f1`` NUL build id NUL ``a``

``o`` in place of ``a`` says that the number is an offset in the file, not an address that the file was linked for.
Which of the two it is, the address and the mapping tell; a file alone turns one into the other.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

import numpy as np

from ingest.profiles.stacks.addresses import CodeAddress, NativeFrame
from ingest.profiles.stacks.columns import StackProfile, Symbols
from ingest.profiles.stacks.frame_names import locations_without_name, with_named_frames, with_other_lines
from ingest.profiles.stacks.projection import project_by_name, string_contents
from ingest.profiles.stacks.symbols import writable

_WITH_PLACE = re.compile(rb"(.*0x([0-9a-f]{1,16}))\0([^\0]+)\0([ao])", re.DOTALL)


#: Returns the frames at each place, the innermost first; none where nobody knows better.
FramesOf = Callable[[Sequence[CodeAddress]], Sequence[Sequence[NativeFrame]]]


def name_frames_of_names(profile: StackProfile, frames_of: FramesOf) -> StackProfile:
    """Return a profile by name whose names told places, without these: with functions as far as they are known."""
    if not np.any(profile.symbols.string_bytes == 0):
        return profile
    symbols = writable(profile.symbols)
    plain: dict[int, str] = {}
    places: dict[int, CodeAddress] = {}
    for location, name in enumerate(string_contents(symbols, symbols.function_name)):
        if b"\0" in name and (match := _WITH_PLACE.fullmatch(name)):
            plain[location] = match[1].decode("utf-8", "replace")
            places[location] = _place(match)
    if not places:
        return profile
    known = dict(zip(places, frames_of(list(places.values())), strict=True))
    frames = {location: known[location] or (NativeFrame(name),) for location, name in plain.items()}
    return project_by_name(_with_frames(symbols, frames), profile.node_self)


def name_frames_of_locations(profile: StackProfile, frames_of: FramesOf) -> StackProfile:
    """Return a profile with addresses whose locations without functions have them as far as they are known."""
    symbols = writable(profile.symbols)
    everywhere = np.ones(len(symbols.location_mapping), np.bool_)
    locations = locations_without_name(symbols, everywhere).tolist()
    named = with_named_frames(symbols, everywhere, keep_places=True)
    names = string_contents(named, named.function_name[len(symbols.function_name) :])
    matches = {location: _WITH_PLACE.fullmatch(name) for location, name in zip(locations, names, strict=True)}
    places = {location: _place(match) for location, match in matches.items() if match}
    if not places:
        return profile
    known = zip(places, frames_of(list(places.values())), strict=True)
    frames = {location: found for location, found in known if found}
    return StackProfile(_with_frames(symbols, frames), profile.node_self) if frames else profile


def _place(match: re.Match[bytes]) -> CodeAddress:
    build_id, file = (match[at].decode("utf-8", "replace") for at in (3, 1))
    return CodeAddress(build_id.lower(), int(match[2], 16), match[4] == b"o", file.rpartition("+")[0])


def _with_frames(symbols: Symbols, frames: Mapping[int, Sequence[NativeFrame]]) -> Symbols:
    """Return ``symbols`` with other lines for these locations, which ascend."""
    texts: dict[str, int] = {"": 0}
    functions: dict[tuple[int, int, int], int] = {}

    def string(text: str) -> int:
        # The empty string is string 0; the others follow those that are there.
        return texts.setdefault(text, symbols.string_count + len(texts) - 1)

    first = len(symbols.function_name)
    lines = [
        functions.setdefault((string(one.name), string(one.system_name), string(one.filename)), first + len(functions))
        for found in frames.values()
        for one in found
    ]
    encoded = [text.encode("utf-8", "replace") for text in texts][1:]
    ends = symbols.string_offsets[-1] + np.cumsum([len(one) for one in encoded], dtype=np.int64)
    added = np.array(list(functions), np.uint32).reshape(-1, 3)
    return replace(
        with_other_lines(
            symbols,
            np.array(list(frames), np.int64),
            np.array([len(found) for found in frames.values()], np.int64),
            np.array(lines, np.uint32),
            np.array([one.line for found in frames.values() for one in found], np.int64),
        ),
        string_offsets=np.concatenate((symbols.string_offsets, ends)),
        string_bytes=np.concatenate((symbols.string_bytes, np.frombuffer(b"".join(encoded), np.uint8))),
        function_name=np.concatenate((symbols.function_name, added[:, 0])),
        function_system_name=np.concatenate((symbols.function_system_name, added[:, 1])),
        function_filename=np.concatenate((symbols.function_filename, added[:, 2])),
        function_start_line=np.concatenate((symbols.function_start_line, np.zeros(len(added), np.int64))),
    )
