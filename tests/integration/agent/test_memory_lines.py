"""The sampled bytes of each line agree with an independent count, and their sum with the kernel's, on every Python."""

from __future__ import annotations

import json
import math
import sys
from pathlib import Path

import pytest

from tests.integration.agent.leaks import GROWTHS, MIB, generate, last_snapshot, measure, sampled_lines
from tests.integration.agent.receiver import ProfileReceiver
from tests.support.agent.interpreters import PYTHONS, interpreter
from tests.support.cases import all_for_release_but, cases

pytestmark = pytest.mark.integration

#: Each way of leaking runs on three Pythons.
SEEDS = range(3 * len(GROWTHS))


def sampling_error(true_bytes: int, allocated_bytes: int) -> float:
    """Return a bound of over four standard deviations. The distance between samples doubles after each 256."""
    largest_distance = (256 << 10) + allocated_bytes / 256
    return 3 * math.sqrt(true_bytes * largest_distance) + 3 * largest_distance


@pytest.mark.parametrize("seed", all_for_release_but(SEEDS, 0, 5))
def test_each_line_holds_what_the_program_has_retained(receiver: ProfileReceiver, tmp_path: Path, seed: int) -> None:
    python, program = PYTHONS[seed % len(PYTHONS)], generate(seed)
    (path := tmp_path / "program.py").write_text(program.source, encoding="utf-8")
    true = measure([interpreter(python)], path, "getsizeof").lines

    command = [*receiver.phlare_run("--memory"), interpreter(python)]
    resident_bytes = measure(command, path, PHLARE_AGENT_UPLOAD_SECONDS="300").resident_bytes
    shown, allocated = sampled_lines(receiver), receiver.total("alloc_space")

    assert shown.total() <= resident_bytes + sampling_error(resident_bytes, allocated)
    assert shown[program.leaking_line] > 0
    for line in (shown.keys() | true.keys()) - {0}:
        assert shown[line] == pytest.approx(true[line], abs=sampling_error(true[line], allocated)), program.source


@pytest.mark.parametrize("python", cases([*PYTHONS, "sanitizers"], oldest=["default"]))
def test_no_free_list_hides_an_allocation_and_deep_containers_are_still_freed(
    receiver: ProfileReceiver, request: pytest.FixtureRequest, python: str
) -> None:
    command = (
        [*request.getfixturevalue("sanitized"), sys.executable] if python == "sanitizers" else [interpreter(python)]
    )

    done = receiver.profile([*command, "free_lists.py"], "--memory")

    assert (json.loads(done.stdout), "uncertain" in done.stderr) == ([], False)


def test_a_large_block_that_grows_keeps_its_line_and_counts_only_the_added_bytes(receiver: ProfileReceiver) -> None:
    code = """if True:
        def load():
            return bytearray(40 << 20)
        def extend(data):
            for _ in range(20):
                garbage = [bytes(600) for _ in range(20_000)]  # evicts the block from the cache of sizes
                data += bytes(1 << 20)
            return data
        def cut(data):
            del data[10 << 20 :]
        cut(shrunk := load())
        grown = extend(load())
    """
    receiver.profile([sys.executable, "-c", code], "--memory", PHLARE_AGENT_UPLOAD_SECONDS="300")

    loaded = sum(sample.value for sample in last_snapshot(receiver) if "load" in sample.functions)
    assert loaded / MIB == pytest.approx(50, abs=1)
    assert receiver.total("alloc_space", "extend") / MIB < 400
