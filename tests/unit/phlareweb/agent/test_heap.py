"""Memory in use and its peak."""

from __future__ import annotations

from phlareweb.agent.delivery.profiles import Samples
from phlareweb.agent.heap import SampledHeap
from phlareweb.agent.schemas import OTHER_RESIDENT

LOAD, SAVE = ((("load", "app.py", 1),), ()), ((("save", "app.py", 9),), ())


def sizes(samples: Samples) -> dict[str, int]:
    return {stack[0][0]: values[0] for (stack, _), values in samples.items()}


def test_the_peak_outlives_its_blocks() -> None:
    heap = SampledHeap()
    heap.allocate(1, LOAD, 700, 7)
    heap.allocate(2, SAVE, 200, 1)
    heap.free(1)
    heap.free(99)
    heap.allocate(1, SAVE, 100, 1)

    assert heap.in_use(0) == {SAVE: [300, 2]}
    assert sizes(heap.peak(0)) == {"load": 700, "save": 200}


def test_resident_memory_beyond_the_blocks_has_its_own_frame() -> None:
    heap = SampledHeap()
    heap.allocate(1, LOAD, 700, 1)

    assert sizes(heap.in_use(1000)) == sizes(heap.peak(1000)) == {"load": 700, OTHER_RESIDENT[0]: 300}
    assert sizes(heap.in_use(500)) == {"load": 700}
