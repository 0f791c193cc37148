"""Frames are hidden, focused on and grouped by origin, even if functions have the same name."""

from dataclasses import replace
from itertools import groupby

from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.sample_filter import SampleFilter
from ingest.profiles.stacks.frame_options import FrameOptions, OriginKind, chosen_frames
from tests.support.profiles.stack_model import Location, build_profile
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, MemorySources
from tests.support.querying.selections import selection
from tests.support.storage.pushes import Group, Sample, read_names

LIBRARY, FILE = OriginKind.LIBRARY, OriginKind.FILE
LIBRARY_OF_FILE = {
    "/app/shop.py": "app",
    "/usr/lib/python3.12/json/encoder.py": "json",
    "/usr/lib/python3.12/json/decoder.py": "json",
    "/venv/lib/python3.12/site-packages/django/db/query.py": "django",
}
OWN, ENCODER, _, QUERY = LIBRARY_OF_FILE
FUNCTIONS = st.tuples(st.sampled_from(["run", "encode"]), st.sampled_from(list(LIBRARY_OF_FILE)), st.integers(1, 2))
LOCATIONS = st.lists(FUNCTIONS, min_size=1, max_size=2).map(lambda inlined: Location(tuple(inlined)))
STACKS = st.lists(st.tuples(st.lists(LOCATIONS, min_size=1, max_size=6).map(tuple), st.integers(1, 9)), max_size=8)
ORIGINS = st.frozensets(
    st.sampled_from([(LIBRARY, "json"), (LIBRARY, "app"), (FILE, ENCODER), (FILE, QUERY)]), max_size=2
)


@given(STACKS, st.builds(FrameOptions, ORIGINS, ORIGINS, st.sampled_from([None, LIBRARY, FILE])))
def test_result_equals_transforming_each_stack(
    stacks: list[tuple[tuple[Location, ...], int]], choice: FrameOptions
) -> None:
    expected: dict[tuple[str, ...], int] = {}
    for stack, value in stacks:
        frames = [
            {None: name, LIBRARY: LIBRARY_OF_FILE[file], FILE: file}
            for location in stack
            for name, file, _ in reversed(location.functions)
        ]
        if choice.focused and not any(choice.focused & frame.items() for frame in frames):
            continue
        names = [frame[choice.grouped_by] for frame in frames if not choice.hidden & frame.items()]
        path = tuple(name for name, _ in groupby(names)) if choice.grouped_by else tuple(names)
        expected[path] = expected.get(path, 0) + value
    assert read_names(chosen_frames(build_profile(stacks), choice)) == expected


@given(STACKS)
def test_own_code_absorbs_its_library_calls(stacks: list[tuple[tuple[Location, ...], int]]) -> None:
    plain = [(tuple(Location(one.functions[:1]) for one in stack), value) for stack, value in stacks]
    libraries, profile = ("[framework and libraries]",), build_profile(plain)
    expected: dict[tuple[str, ...], int] = {}
    for stack, value in plain:
        path = tuple(name for one in stack for name, file, _ in one.functions if file == OWN) or libraries
        expected[path] = expected.get(path, 0) + value
    if expected.keys() == {libraries}:
        expected = read_names(chosen_frames(profile, FrameOptions()))
    assert read_names(chosen_frames(profile, FrameOptions(own_only=True))) == expected


def test_queries_keep_the_own_function_of_a_hidden_name_and_zoom_by_what_is_drawn() -> None:
    def sample(value: int, *frames: tuple[str, str]) -> Sample:
        return Sample(tuple(Location(((name, file, 1),)) for name, file in frames), (value, value))

    stacks = sample(3, ("encode", OWN), ("encode", ENCODER)), sample(4, ("encode", OWN), ("get", QUERY))
    sources = MemorySources()
    sources.add("a", Group(stacks, time_ns=NOW_MS * 10**6))
    querier, sel = sources.querier(), selection(NOW_MS - HOUR_MS, NOW_MS)
    hidden = replace(sel, frames=FrameOptions(hidden=frozenset({(LIBRARY, "json")})))
    assert read_names(querier.merge_by_name(hidden, None).value) == {("encode",): 3, ("encode", "get"): 4}
    zoomed = replace(sel, frames=FrameOptions(grouped_by=LIBRARY), choice=SampleFilter(call_site=("app", "json")))
    assert read_names(querier.merge_by_name(zoomed, None).value) == {("app", "json"): 3}
