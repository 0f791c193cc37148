"""Any pushed bytes give a prepared profile or a rejection, quickly and in bounded memory."""

import gzip
import subprocess
import sys
from collections.abc import Callable
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.prepare import PreparedProfile, prepare_profile
from ingest.profiles.reasons import Reason, Rejection
from tests.fuzz.mutations import mutate, seeds
from tests.support.profiles.pprof_model import ANY_TIME, NOW_NS, SERIES, message, number, packed

SEEDS = seeds()
LARGEST = ANY_TIME.max_profile_size_bytes


def judge(data: bytes) -> PreparedProfile | Rejection:
    result = prepare_profile(data, "alice", SERIES, ANY_TIME, NOW_NS)
    assert isinstance(result, PreparedProfile | Rejection)
    if isinstance(result, PreparedProfile):
        for group in result.groups:
            assert (group.sample_values >= 0).all()
            assert group.sample_values.any(axis=0).all()
            assert (group.sample_values.astype(object).sum(axis=1) < 1 << 63).all()
            assert (group.sample_node < result.symbols.node_count).all()
    return result


@pytest.mark.parametrize("seed", range(len(SEEDS)))
def test_each_seed_is_a_valid_profile(seed: int) -> None:
    assert isinstance(judge(SEEDS[seed]), PreparedProfile)


@pytest.mark.parametrize("seed", range(len(SEEDS)))
def test_a_profile_cut_at_any_byte_gets_a_response(seed: int) -> None:
    for size in range(len(SEEDS[seed])):
        judge(SEEDS[seed][:size])


@pytest.mark.parametrize("seed", range(len(SEEDS)))
def test_a_profile_with_any_bit_flipped_gets_a_response(seed: int) -> None:
    for bit in range(8 * len(SEEDS[seed])):
        damaged = bytearray(SEEDS[seed])
        damaged[bit // 8] ^= 1 << bit % 8
        judge(bytes(damaged))


@given(st.sampled_from(SEEDS), st.integers(0, 1 << 60))
def test_a_mutated_profile_gets_a_response(data: bytes, seed: int) -> None:
    judge(mutate(data, Random(seed)))


@given(st.binary(max_size=300))
def test_any_bytes_get_a_response(data: bytes) -> None:
    judge(data)
    judge(gzip.compress(data))


TYPE = message(1, number(1, 1)) + message(6, b"") + message(6, b"cpu")
FRAME = message(4, number(1, 1) + number(3, 64))


def filled(record: bytes) -> bytes:
    """Return a profile of the maximum size, filled with repetitions of one record."""
    return TYPE + record * ((LARGEST - len(TYPE)) // len(record))


#: Each bomb is built only when it is measured, because building all takes longer than collecting every other test.
BOMBS: dict[str, Callable[[], bytes]] = {
    "empty mappings": lambda: filled(message(3, b"")),
    "empty locations": lambda: filled(message(4, b"")),
    "empty strings": lambda: filled(message(6, b"")),
    "sample types": lambda: filled(message(1, b"")),
    "samples": lambda: filled(message(2, packed(2, [1]))),
    "labels of one sample": lambda: TYPE + message(2, message(3, b"") * 2_000_000),
    "one deep stack": lambda: TYPE + FRAME + message(2, packed(1, [1] * 4_000_000) + packed(2, [1])),
    "many equal stacks": lambda: TYPE + FRAME + message(2, packed(1, [1] * 250) + packed(2, [1])) * 15_000,
    "ids that agree in their lower half": lambda: (
        TYPE + b"".join(message(4, number(1, (row << 40) + 1) + number(3, row)) for row in range(1, 180_000))
    ),
    "stacks that share nothing": lambda: (
        TYPE
        + b"".join(message(4, number(1, row) + number(3, row)) for row in range(1, 16_001))
        + b"".join(
            message(2, packed(1, range(row % 15_000 + 1, row % 15_000 + 60)) + packed(2, [1])) for row in range(15_999)
        )
    ),
    "gzip of zeros": lambda: gzip.compress(b"\0" * (1 << 26)),
}


def test_a_decompression_bomb_is_rejected_for_its_size() -> None:
    result = judge(gzip.compress(b"\0" * (1 << 26)))
    assert isinstance(result, Rejection)
    assert result.reason is Reason.PROFILE_SIZE_LIMIT


_MEASURE = """
import os, resource
from tests.fuzz import test_fuzz_pprof as fuzz

fuzz.judge(fuzz.SEEDS[0])
for name, make in fuzz.BOMBS.items():
    data = make()
    if os.fork() == 0:
        before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        fuzz.judge(data)
        used = (resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before) * 1024
        print(name, used, sep="=", flush=True)
        os._exit(0)
    os.wait()
"""

#: Resident bytes for each raw byte: 12 in columns, else about 60 for references (8 in their column, at
#: most 24 for a tree node, 12 in its hash table while that doubles, 16 for its digest).
_MEMORY_FACTOR = 64


@pytest.mark.slow
def test_a_bomb_is_rejected_within_its_memory_limit() -> None:
    run = subprocess.run([sys.executable, "-c", _MEASURE], capture_output=True, text=True, check=True)
    found = {name: int(used) for name, used in map(_fields, run.stdout.splitlines())}
    assert found.keys() == BOMBS.keys()
    assert max(found.values()) > LARGEST, "nothing was measured"
    assert {name: used for name, used in found.items() if used > _MEMORY_FACTOR * LARGEST} == {}


def _fields(line: str) -> list[str]:
    return line.split("=")
