"""A whole stack gives the same profile as a path through the tree, and needs no node per frame."""

import random
from collections import Counter
from dataclasses import replace

import pytest

from ingest.profiles.formats import stack_tree
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.limits import Limits
from ingest.profiles.stacks.columns import SampleType
from phlareweb.common.proto import profile_pb2

TYPES = (SampleType("cpu", "nanoseconds"),)


def samples_of(tree: StackTree) -> list[tuple[tuple[str, ...], int]]:
    """Return the names of each stack, outermost first, and its value."""
    profile = profile_pb2.Profile.FromString(tree.pprof())
    functions = (profile.function[location.line[0].function_id - 1] for location in profile.location)
    names = [profile.string_table[function.name] for function in functions]
    return [(tuple(names[at - 1] for at in reversed(one.location_id)), one.value[0]) for one in profile.sample]


@pytest.mark.parametrize("max_whole_frames", [0, 100, stack_tree.MAX_WHOLE_FRAMES])
def test_whole_stacks_of_any_depth_equal_paths(max_whole_frames: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stack_tree, "MAX_WHOLE_FRAMES", max_whole_frames)
    rng, limits = random.Random(max_whole_frames), replace(Limits(), max_profile_stacktrace_depth=6)
    whole, paths = StackTree(TYPES, limits), StackTree(TYPES, limits)
    for _ in range(500):
        names, value = rng.choices("ab", k=rng.randrange(11)), rng.randrange(3)
        whole.add(whole.stack(map(whole.frame, names)), value)
        paths.add(paths.descend(ROOT, map(paths.frame, names)), value)
    assert samples_of(whole) == samples_of(paths)


def test_stacks_without_common_callers_need_one_node_each(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stack_tree, "MAX_NODES", 100)
    rng, tree = random.Random(0), StackTree(TYPES, Limits())
    stacks = [tuple(rng.choices("abcdefgh", k=30)) for _ in range(100)] * 2
    for names in stacks:
        tree.add(tree.stack(map(tree.frame, names)), 1)
    assert samples_of(tree) == list(Counter(stacks).items())
