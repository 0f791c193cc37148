"""Frames are hidden, focused on and grouped by where they come from, also where functions have the same name."""

from __future__ import annotations

from dataclasses import replace
from itertools import groupby

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.sample_choice import SampleChoice
from ingest.profiles.stacks.frame_choice import FrameChoice, OriginKind, chosen_frames
from ingest.profiles.stacks.origins import library_of
from tests.support.profiles.stack_model import Location, build_profile
from tests.support.reading.memory_sources import HOUR_MS, NOW_MS, MemorySources
from tests.support.storage.pushes import Group, Sample, read_names
from tests.unit.querier.test_service import selection

LIBRARY, FILE = OriginKind.LIBRARY, OriginKind.FILE
LIBRARY_OF_FILE = {
    "/app/shop.py": "/app/",
    "/usr/lib/python3.12/json/encoder.py": "json",
    "/usr/lib/python3.12/json/decoder.py": "json",
    "/venv/lib/python3.12/site-packages/django/db/query.py": "django",
}
OWN, ENCODER, _, QUERY = LIBRARY_OF_FILE


@pytest.mark.parametrize(
    ("name", "file", "binary", "library"),
    [
        *(("f", file, "", library) for file, library in LIBRARY_OF_FILE.items()),
        ("f", "/usr/lib/python3/dist-packages/six.py", "", "six"),
        ("f", r"C:\Python312\Lib\threading.py", "", "threading"),
        ("f", "<frozen importlib._bootstrap>", "", "importlib"),
        ("f", "flask/app.py", "", "flask"),
        ("f", "/app/json/own.py", "", "/app/json/"),
        ("f", "file:///app/node_modules/a/node_modules/@scope/b/lib/x.js", "", "@scope/b"),
        ("f", "node:internal/timers", "", "node"),
        ("encoding/json.(*encodeState).marshal", "/usr/local/go/src/encoding/json/encode.go", "/shop", "encoding/json"),
        ("runtime.memmove", "runtime/memmove_amd64.s", "/shop", "runtime"),
        ("main.sort[example.org/x.T]", "/src/main.go", "/shop", "main"),
        ("f", "/root/go/pkg/mod/github.com/gin-gonic/gin@v1.9.1/render/json.go", "", "github.com/gin-gonic/gin"),
        ("f", "google.golang.org/grpc@v1.60.0/server.go", "", "google.golang.org/grpc"),
        ("java.util.regex.Pattern.match", "", "", "java.util"),
        ("com/fasterxml/jackson/databind/ObjectMapper.read", "", "", "com.fasterxml.jackson"),
        ("shop.Cart.total", "Cart.java", "", "shop"),
        ("libjvm.so.JavaThread::run", "", "", "libjvm.so"),
        ("f", "/usr/local/bundle/gems/rack-test-2.1.0/lib/rack.rb", "", "rack-test"),
        ("f", "/root/.cargo/registry/src/index-6f17/serde_json-1.0.1/src/de.rs", "/shop", "serde_json"),
        ("f", "/rustc/90b35a/library/core/src/fmt/mod.rs", "/shop", "core"),
        ("f", "/srv/vendor/symfony/console/Application.php", "", "symfony/console"),
        ("malloc", "malloc/malloc.c", "/usr/lib/libc.so.6", "libc.so"),
        ("malloc", "/usr/lib/libc.so.6", "", "libc.so"),
        ("Billing.main", "", "", "(unknown)"),
    ],
)
def test_libraries_are_told_by_the_habits_of_languages(name: str, file: str, binary: str, library: str) -> None:
    assert library_of(name, file, binary) == library


FUNCTIONS = st.tuples(st.sampled_from(["run", "encode"]), st.sampled_from(list(LIBRARY_OF_FILE)), st.integers(1, 2))
LOCATIONS = st.lists(FUNCTIONS, min_size=1, max_size=2).map(lambda inlined: Location(tuple(inlined)))
STACKS = st.lists(st.tuples(st.lists(LOCATIONS, min_size=1, max_size=6).map(tuple), st.integers(1, 9)), max_size=8)
ORIGINS = st.frozensets(
    st.sampled_from([(LIBRARY, "json"), (LIBRARY, "/app/"), (FILE, ENCODER), (FILE, QUERY)]), max_size=2
)


@given(STACKS, st.builds(FrameChoice, ORIGINS, ORIGINS, st.sampled_from([None, LIBRARY, FILE])))
def test_the_result_is_that_of_changing_each_stack(
    stacks: list[tuple[tuple[Location, ...], int]], choice: FrameChoice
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


def test_queries_keep_the_own_function_of_a_hidden_name_and_zoom_by_what_is_drawn() -> None:
    def sample(value: int, *frames: tuple[str, str]) -> Sample:
        return Sample(tuple(Location(((name, file, 1),)) for name, file in frames), (value, value))

    stacks = sample(3, ("encode", OWN), ("encode", ENCODER)), sample(4, ("encode", OWN), ("get", QUERY))
    sources = MemorySources()
    sources.add("a", Group(stacks, time_ns=NOW_MS * 10**6))
    querier, sel = sources.querier(), selection(NOW_MS - HOUR_MS, NOW_MS)
    hidden = replace(sel, frames=FrameChoice(hidden=frozenset({(LIBRARY, "json")})))
    assert read_names(querier.merge_by_name(hidden, None).value) == {("encode",): 3, ("encode", "get"): 4}
    zoomed = replace(sel, frames=FrameChoice(grouped_by=LIBRARY), choice=SampleChoice(call_site=("/app/", "json")))
    assert read_names(querier.merge_by_name(zoomed, None).value) == {("/app/", "json"): 3}
