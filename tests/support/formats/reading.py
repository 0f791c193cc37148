"""Reads the output of converters with google.protobuf, independently of the project's decoder."""

from __future__ import annotations

from collections import Counter

from ingest.profiles.formats.converted import ConvertedProfile
from phlareweb.common.proto import profile_pb2


def profile_of(converted: ConvertedProfile) -> profile_pb2.Profile:
    return profile_pb2.Profile.FromString(converted.pprof)


def types_of(converted: ConvertedProfile) -> list[tuple[str, str]]:
    profile = profile_of(converted)
    return [(profile.string_table[one.type], profile.string_table[one.unit]) for one in profile.sample_type]


def folded(converted: ConvertedProfile, column: int = 0) -> Counter[str]:
    """Return the values by folded stack, from the root to the leaf."""
    profile = profile_of(converted)
    names = {one.id: profile.string_table[one.name] for one in profile.function}
    lines = {one.id: [names[line.function_id] for line in one.line] for one in profile.location}
    stacks: Counter[str] = Counter()
    for sample in profile.sample:
        frames = [name for ident in sample.location_id for name in lines[ident]]
        stacks[";".join(reversed(frames))] += sample.value[column]
    return stacks


def frames_of(converted: ConvertedProfile) -> set[tuple[str, str, int]]:
    """Return every frame as (name, file, line)."""
    profile = profile_of(converted)
    functions = {one.id: one for one in profile.function}
    text = profile.string_table
    return {
        (text[functions[line.function_id].name], text[functions[line.function_id].filename], line.line)
        for one in profile.location
        for line in one.line
    }


def self_and_total(stacks: Counter[str]) -> tuple[Counter[str], Counter[str]]:
    """Return the self and the total value of each function of folded stacks; recursion counts once."""
    own, total = Counter[str](), Counter[str]()
    for stack, value in stacks.items():
        names = stack.split(";")
        own[names[-1]] += value
        total.update(dict.fromkeys(names, value))
    return own, total
