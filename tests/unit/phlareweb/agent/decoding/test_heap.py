"""Memory in use and its peak."""

from __future__ import annotations

from phlareweb.agent.decoding.heap import SampledHeap
from phlareweb.agent.delivery.profiles import Samples

LOAD, SAVE = ((("load", "app.py", 1),), ()), ((("save", "app.py", 9),), ())


def sizes(samples: Samples) -> dict[str, int]:
    return {stack[0][0]: values[0] for (stack, _), values in samples.items()}


def test_the_peak_outlives_its_blocks() -> None:
    heap = SampledHeap()
    heap.allocate(1, LOAD, 700, 7)
    heap.allocate(2, SAVE, 200, 1)
    heap.shrink(1, 0, 700)
    heap.shrink(99, 0, 5)
    heap.allocate(1, SAVE, 100, 1)

    assert heap.in_use() == {SAVE: [300, 2]}
    assert sizes(heap.peak()) == {"load": 700, "save": 200}


def test_a_block_that_two_stacks_have_grown_shrinks_in_proportion() -> None:
    heap = SampledHeap()
    heap.allocate(1, LOAD, 600, 1)
    heap.allocate(1, SAVE, 200, 0)
    heap.shrink(1, 400, 800)
    assert heap.in_use() == {LOAD: [300, 1], SAVE: [100, 0]}

    heap.shrink(1, 0, 400)
    assert heap.in_use() == {}
