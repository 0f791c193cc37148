"""Applies symbolization results to the native frames of a profile.

A profile that is merged by function name has no addresses. If the query sets
:attr:`~ingest.profiles.sample_filter.SampleFilter.keep_places`, the name of an unsymbolized frame encodes its address
instead:

    ``libc.so.6+0x9a3f1`` NUL build id NUL ``a``

A final ``a`` marks a link-time address, and ``o`` a file offset. The address and its mapping determine which form is
used; converting between the two forms requires the binary.
"""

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


#: Returns the frames at each address, innermost first. The list is empty for an address that cannot be symbolized.
FramesOf = Callable[[Sequence[CodeAddress]], Sequence[Sequence[NativeFrame]]]


def name_frames_of_names(profile: StackProfile, frames_of: FramesOf) -> StackProfile:
    """Symbolize a profile that is merged by function name, using the addresses encoded in its frame names.

    Frames that cannot be symbolized get their plain name, without the build id.
    """
    if not np.any(profile.symbols.string_bytes == 0):
        return profile
    symbols = writable(profile.symbols)
    plain: dict[int, str] = {}
    addresses: dict[int, CodeAddress] = {}
    for location, name in enumerate(string_contents(symbols, symbols.function_name)):
        if b"\0" in name and (match := _WITH_PLACE.fullmatch(name)):
            plain[location] = match[1].decode("utf-8", "replace")
            addresses[location] = _code_address(match)
    if not addresses:
        return profile
    known = dict(zip(addresses, frames_of(list(addresses.values())), strict=True))
    frames = {location: known[location] or (NativeFrame(name),) for location, name in plain.items()}
    return project_by_name(_with_frames(symbols, frames), profile.node_self)


def name_frames_of_locations(profile: StackProfile, frames_of: FramesOf) -> StackProfile:
    """Symbolize the unnamed locations of a profile, where possible. The profile must not be merged by function name."""
    symbols = writable(profile.symbols)
    everywhere = np.ones(len(symbols.location_mapping), np.bool_)
    locations = locations_without_name(symbols, everywhere).tolist()
    named = with_named_frames(symbols, everywhere, keep_places=True)
    names = string_contents(named, named.function_name[len(symbols.function_name) :])
    matches = {location: _WITH_PLACE.fullmatch(name) for location, name in zip(locations, names, strict=True)}
    addresses = {location: _code_address(match) for location, match in matches.items() if match}
    if not addresses:
        return profile
    known = zip(addresses, frames_of(list(addresses.values())), strict=True)
    frames = {location: found for location, found in known if found}
    return StackProfile(_with_frames(symbols, frames), profile.node_self) if frames else profile


def _code_address(match: re.Match[bytes]) -> CodeAddress:
    build_id, file = (match[at].decode("utf-8", "replace") for at in (3, 1))
    return CodeAddress(build_id.lower(), int(match[2], 16), match[4] == b"o", file.rpartition("+")[0])


def _with_frames(symbols: Symbols, frames: Mapping[int, Sequence[NativeFrame]]) -> Symbols:
    """Return ``symbols`` with the lines of the given locations replaced. The keys of ``frames`` must be ascending."""
    texts: dict[str, int] = {"": 0}
    functions: dict[tuple[int, int, int], int] = {}

    def string(text: str) -> int:
        # The empty string is string 0; all other strings are appended to the table.
        return texts.setdefault(text, symbols.string_count + len(texts) - 1)

    first = len(symbols.function_name)
    lines = [
        functions.setdefault(
            (string(frame.name), string(frame.system_name), string(frame.filename)), first + len(functions)
        )
        for found in frames.values()
        for frame in found
    ]
    encoded = [text.encode("utf-8", "replace") for text in texts][1:]
    ends = symbols.string_offsets[-1] + np.cumsum([len(text) for text in encoded], dtype=np.int64)
    added = np.array(list(functions), np.uint32).reshape(-1, 3)
    return replace(
        with_other_lines(
            symbols,
            np.array(list(frames), np.int64),
            np.array([len(found) for found in frames.values()], np.int64),
            np.array(lines, np.uint32),
            np.array([frame.line for found in frames.values() for frame in found], np.int64),
        ),
        string_offsets=np.concatenate((symbols.string_offsets, ends)),
        string_bytes=np.concatenate((symbols.string_bytes, np.frombuffer(b"".join(encoded), np.uint8))),
        function_name=np.concatenate((symbols.function_name, added[:, 0])),
        function_system_name=np.concatenate((symbols.function_system_name, added[:, 1])),
        function_filename=np.concatenate((symbols.function_filename, added[:, 2])),
        function_start_line=np.concatenate((symbols.function_start_line, np.zeros(len(added), np.int64))),
    )
