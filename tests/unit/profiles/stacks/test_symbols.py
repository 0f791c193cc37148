"""The symbol store: equal symbols are deduplicated, others stay distinct, and readers see complete columns."""

from dataclasses import replace
from threading import Event, Thread

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.stacks.columns import Symbols, empty_symbols
from ingest.profiles.stacks.intern_table import SymbolStoreFullError
from ingest.profiles.stacks.symbols import SymbolStore, merge_profiles
from tests.bench.synthetic import synthetic_profile
from tests.support.profiles.stack_model import (
    Location,
    build_profile,
    check_conventions,
    node_path,
    plain,
    read_profile,
    stack_sums,
    stacks,
)


@given(st.lists(stacks, max_size=4), st.sampled_from([0, 2**64 - 1]))
def test_every_node_of_a_source_becomes_the_node_of_its_stack(sources: list, seed: int) -> None:
    store = SymbolStore(hash_seed=seed)
    seen: set[tuple[Location, ...]] = {()}
    for number, source in enumerate(sources):
        symbols = build_profile(source, junk=f"unused {number}").symbols
        node_map = store.merge(symbols)
        merged = store.columns()
        check_conventions(merged)
        for node, target in enumerate(node_map.tolist()):
            assert node_path(merged, target) == node_path(symbols, node)
        seen |= {node_path(symbols, node) for node in range(symbols.node_count)}
        assert store.counts.nodes == len(seen)


@given(stacks)
def test_merging_the_same_symbols_again_adds_nothing(source: list) -> None:
    store = SymbolStore()
    symbols = build_profile(source).symbols
    first = store.merge(symbols)
    counts, memory = store.counts, store.memory_bytes
    assert np.array_equal(store.merge(symbols), first)
    assert (store.counts, store.memory_bytes) == (counts, memory)


def test_a_new_store_holds_the_sentinels_only() -> None:
    fresh, blank = SymbolStore().columns(), empty_symbols()
    for name in Symbols.__slots__:
        assert np.array_equal(getattr(fresh, name), getattr(blank, name)), name


BASE = Location((("f", "f.go", 1),), 16, (4096, "bin"), False)


@pytest.mark.parametrize(
    "different",
    [
        pytest.param(Location((("g", "f.go", 1),), 16, (4096, "bin"), False), id="by the name of the function"),
        pytest.param(Location((("f", "g.go", 1),), 16, (4096, "bin"), False), id="by the file of the function"),
        pytest.param(Location((("f", "f.go", 2),), 16, (4096, "bin"), False), id="by the line"),
        pytest.param(Location((("f", "f.go", 1),), 17, (4096, "bin"), False), id="by the address"),
        pytest.param(Location((("f", "f.go", 1),), 16, (8192, "bin"), False), id="by the address of the mapping"),
        pytest.param(Location((("f", "f.go", 1),), 16, (4096, "lib"), False), id="by the file of the mapping"),
        pytest.param(Location((("f", "f.go", 1),), 16, (4096, "bin"), True), id="by being folded"),
        pytest.param(Location((("f", "f.go", 1),) * 2, 16, (4096, "bin"), False), id="by the number of lines"),
        pytest.param(Location((), 16, (4096, "bin"), False), id="by having no lines"),
    ],
)
def test_locations_that_differ_stay_distinct(different: Location) -> None:
    store = SymbolStore()
    (_, one) = store.merge(build_profile([((BASE,), 1)]).symbols).tolist()
    (_, two) = store.merge(build_profile([((different,), 1)]).symbols).tolist()
    assert one != two
    assert store.counts.locations == 2


@pytest.mark.parametrize(
    ("column", "counted"),
    [
        ("function_start_line", "functions"),
        ("function_system_name", "functions"),
        ("mapping_limit", "mappings"),
        ("mapping_offset", "mappings"),
        ("mapping_build_id", "mappings"),
        ("mapping_flags", "mappings"),
    ],
)
def test_rows_that_differ_in_one_column_stay_distinct(column: str, counted: str) -> None:
    symbols = build_profile([((BASE,), 1)]).symbols
    store = SymbolStore()
    store.merge(symbols)
    before = getattr(store.counts, counted)
    getattr(symbols, column)[-1] ^= 1
    store.merge(symbols)
    assert getattr(store.counts, counted) == before + 1


def test_equal_rows_of_one_source_become_one() -> None:
    symbols = build_profile([(plain("a"), 1), (plain("b"), 1)]).symbols
    symbols.function_name[1] = symbols.function_name[0]
    symbols.function_system_name[1] = symbols.function_system_name[0]
    store = SymbolStore()
    assert store.merge(symbols).tolist() == [0, 1, 1]
    assert (store.counts.functions, store.counts.locations, store.counts.nodes) == (1, 1, 2)


def test_strings_that_share_a_prefix_or_hold_zero_bytes_stay_distinct() -> None:
    names = ["a" * length for length in range(1, 40)] + ["\0" * length for length in range(1, 20)]
    names += ["12345678x", "12345678y", "x12345678", "y12345678"]
    store = SymbolStore()
    store.merge(build_profile([(plain(*names), 1)]).symbols)
    assert store.columns().strings() == ["", *names]


@pytest.mark.parametrize("rows", [63, 64, 65, 128, 129, 5000])
def test_a_store_grows_as_far_as_its_content(rows: int) -> None:
    made = [((Location(((f"function {at}", "x" * at, at),), at, (at, f"library {at}")),), 1) for at in range(rows)]
    symbols = build_profile(made).symbols
    store = SymbolStore()
    for _ in range(2):
        node_map = store.merge(symbols)
        assert np.array_equal(node_map, np.arange(rows + 1))
    grown = store.columns()
    for name in Symbols.__slots__:
        assert np.array_equal(getattr(grown, name), getattr(symbols, name)), name


def test_a_string_longer_than_the_store_is_taken() -> None:
    store = SymbolStore()
    store.merge(build_profile([(plain("x" * 100_000, "y" * 300_000), 1)]).symbols)
    assert [len(string) for string in store.columns().strings()] == [0, 100_000, 300_000]


def test_a_location_with_more_lines_than_the_store_has_is_taken() -> None:
    stack = (Location(tuple(("f", "", number) for number in range(1000))),)
    store = SymbolStore()
    store.merge(build_profile([(stack, 1)]).symbols)
    assert node_path(store.columns(), 1) == stack


def test_read_only_arrays_are_accepted() -> None:
    source = build_profile([((BASE,), 1)]).symbols
    for name in Symbols.__slots__:
        getattr(source, name).flags.writeable = False
    store = SymbolStore()
    assert store.merge(source).tolist() == [0, 1]
    assert node_path(store.columns(), 1) == (BASE,)


def test_a_full_table_is_rejected_and_what_was_there_stays_readable() -> None:
    store = SymbolStore(max_rows=100)
    store.merge(build_profile([(plain(*(f"f{at}" for at in range(60))), 1)]).symbols)
    before, counts = store.columns(), store.counts
    with pytest.raises(SymbolStoreFullError, match="100 rows"):
        store.merge(build_profile([(plain(*(f"g{at}" for at in range(60))), 1)]).symbols)
    assert store.counts == counts
    assert store.columns().strings() == before.strings()
    node_map = store.merge(build_profile([(plain("f0", "f1"), 1)]).symbols)
    assert node_map.tolist() == [0, 1, 2]


def test_exactly_as_many_rows_as_allowed_fit() -> None:
    store = SymbolStore(max_rows=100)
    store.merge(build_profile([(plain(*(f"f{at}" for at in range(99))), 1)]).symbols)
    assert store.counts.strings == store.counts.nodes == 100


def test_memory_counts_every_array() -> None:
    profile = synthetic_profile(nodes=3000, locations=900, functions=500, strings=800, depth=20, seed=5)
    store = SymbolStore()
    empty = store.memory_bytes
    store.merge(profile.symbols)
    held = sum(getattr(store.columns(), name).nbytes for name in Symbols.__slots__)
    assert held < store.memory_bytes < empty + 5 * held


ROWS = 200_000


@pytest.fixture(scope="module")
def many_strings() -> Symbols:
    """Return symbols with ROWS different strings of eight digits after the empty one."""
    text = np.frombuffer(b"".join(b"%08d" % number for number in range(1, ROWS)), np.uint8).copy()
    offsets = np.zeros(ROWS + 1, np.int64)
    offsets[2:] = 8 * np.arange(1, ROWS)
    return replace(empty_symbols(), string_offsets=offsets, string_bytes=text)


def _interned(symbols: Symbols, counted: str) -> int:
    store = SymbolStore(like=symbols)
    store.merge(symbols)
    return int(getattr(store.counts, counted))


def test_strings_that_collide_stay_distinct(many_strings: Symbols) -> None:
    assert _interned(many_strings, "strings") == ROWS


@pytest.mark.parametrize(
    "column", ["function_name", "function_system_name", "function_filename", "function_start_line"]
)
def test_functions_that_collide_stay_distinct(many_strings: Symbols, column: str) -> None:
    zeros = np.zeros(ROWS, np.uint32)
    columns = dict.fromkeys(("function_name", "function_system_name", "function_filename"), zeros)
    columns["function_start_line"] = np.zeros(ROWS, np.int64)
    columns[column] = np.arange(ROWS, dtype=columns[column].dtype)
    assert _interned(replace(many_strings, **columns), "functions") == ROWS


@pytest.mark.parametrize("column", ["start", "limit", "offset", "filename", "build_id", "flags"])
def test_mappings_that_collide_stay_distinct(many_strings: Symbols, column: str) -> None:
    columns = {f"mapping_{name}": np.zeros(ROWS, np.uint64) for name in ("start", "limit", "offset")}
    columns |= {f"mapping_{name}": np.zeros(ROWS, np.uint32) for name in ("filename", "build_id", "flags")}
    columns[f"mapping_{column}"] = np.arange(ROWS).astype(columns[f"mapping_{column}"].dtype)
    assert _interned(replace(many_strings, **columns), "mappings") == ROWS


@pytest.mark.parametrize("column", ["mapping", "address", "function", "number"])
def test_locations_that_collide_stay_distinct(many_strings: Symbols, column: str) -> None:
    zeros, counting = np.zeros(ROWS, np.uint32), np.arange(ROWS)
    symbols = replace(
        many_strings,
        function_name=counting.astype(np.uint32),
        function_system_name=zeros,
        function_filename=zeros,
        function_start_line=np.zeros(ROWS, np.int64),
        **{f"mapping_{name}": counting.astype(np.uint64) for name in ("start", "limit", "offset")},
        **{f"mapping_{name}": zeros for name in ("filename", "build_id", "flags")},
        location_mapping=counting.astype(np.uint32) if column == "mapping" else zeros,
        location_address=counting.astype(np.uint64) if column == "address" else np.zeros(ROWS, np.uint64),
        location_folded=np.zeros(ROWS, np.uint8),
        location_line_offsets=np.arange(ROWS + 1, dtype=np.int64),
        line_function=counting.astype(np.uint32) if column == "function" else zeros,
        line_number=counting if column == "number" else np.zeros(ROWS, np.int64),
    )
    assert _interned(symbols, "locations") == ROWS


@pytest.mark.parametrize("shape", ["a chain of one location", "a fan of many locations"])
def test_nodes_that_collide_stay_distinct(shape: str) -> None:
    rows = ROWS + 1
    counting = np.arange(rows)
    chain = shape == "a chain of one location"
    count = 1 if chain else rows
    symbols = replace(
        empty_symbols(),
        location_mapping=np.zeros(count, np.uint32),
        location_address=np.arange(count).astype(np.uint64),
        location_folded=np.zeros(count, np.uint8),
        location_line_offsets=np.zeros(count + 1, np.int64),
        node_parent=np.maximum(counting - 1, 0).astype(np.uint32) if chain else np.zeros(rows, np.uint32),
        node_location=np.zeros(rows, np.uint32) if chain else counting.astype(np.uint32),
    )
    assert _interned(symbols, "nodes") == rows


@given(st.lists(stacks, max_size=4))
def test_merging_adds_the_values_of_equal_stacks(sources: list) -> None:
    merged = merge_profiles(build_profile(source, junk=f"unused {at}") for at, source in enumerate(sources))
    check_conventions(merged.symbols)
    assert read_profile(merged) == stack_sums(stack for source in sources for stack in source)


def test_merging_no_profiles_gives_the_empty_profile() -> None:
    merged = merge_profiles([])
    assert merged.symbols.node_count == 1
    assert merged.node_self.tolist() == [0]


def test_a_lone_profile_is_returned_as_it_is() -> None:
    profile = build_profile([(plain("a"), 1)])
    assert merge_profiles(iter([profile])) is profile


def test_read_only_values_are_summed_and_not_modified() -> None:
    profile = build_profile([(plain("a"), 3), ((), 2)])
    profile.node_self.flags.writeable = False
    merged = merge_profiles([profile, profile])
    assert merged.node_self.tolist() == [4, 6]
    assert profile.node_self.tolist() == [2, 3]


def test_values_beyond_32_bits_stay_exact() -> None:
    big = 2**61 + 1
    merged = merge_profiles([build_profile([(plain("a"), big)]), build_profile([(plain("a"), big)])])
    assert merged.node_self.tolist() == [0, 2 * big]
    assert merged.node_self.dtype == np.int64


def _copies(symbols: Symbols) -> dict[str, np.ndarray]:
    return {name: getattr(symbols, name).copy() for name in Symbols.__slots__}


def test_columns_given_out_never_change_while_the_store_grows() -> None:
    store = SymbolStore()
    given = []
    for number in range(40):
        store.merge(build_profile([(plain(*(f"f{number}.{at}" for at in range(number))), 1)]).symbols)
        given.append((store.columns(), _copies(store.columns())))
    for columns, copies in given:
        for name, copy in copies.items():
            assert np.array_equal(getattr(columns, name), copy), name


def _is_whole(symbols: Symbols) -> bool:
    """Whether every index is inside its table and all offsets end with their payload."""
    return bool(
        symbols.string_offsets[-1] == len(symbols.string_bytes)
        and symbols.location_line_offsets[-1] == len(symbols.line_function)
        and symbols.node_location.max(initial=0) < max(1, len(symbols.location_mapping))
        and symbols.line_function.max(initial=0) < max(1, len(symbols.function_name))
        and symbols.function_name.max(initial=0) < symbols.string_count
        and (symbols.node_parent[1:] < np.arange(1, symbols.node_count)).all()
    )


def test_a_reader_beside_the_writer_always_finds_whole_columns() -> None:
    store = SymbolStore()
    done = Event()
    found: list[bool] = []

    def read() -> None:
        while not done.is_set():
            found.append(_is_whole(store.columns()))

    reader = Thread(target=read)
    reader.start()
    try:
        for seed in range(30):
            store.merge(
                synthetic_profile(nodes=2000, locations=700, functions=400 + seed, strings=500 + 100 * seed, depth=30,
                                  seed=seed).symbols
            )  # fmt: skip
    finally:
        done.set()
        reader.join()
    assert len(found) > 1
    assert all(found)
