"""Resident memory on older kernels, and the remainder of a heap that forks share."""

from __future__ import annotations

from phlareweb.agent.delivery.resident_memory import ResidentMemory, memory_gauges, parse_resident_memory
from phlareweb.agent.schemas import IN_USE, OTHER_RESIDENT

STATUS = b"Name:\tx kB\nVmHWM:\t9 kB\nVmRSS:\t8 kB\nRssAnon:\t6 kB\n"
TABLE, REST = ((("load", "app.py", 1),), ()), ((OTHER_RESIDENT,), ())


def test_the_frame_says_whether_shared_pages_are_divided() -> None:
    assert parse_resident_memory(b"Pss: 2 kB\n", STATUS) == ({"[resident memory]": 2048}, 2048, 3072, 8192, 9216)
    assert parse_resident_memory(b"", STATUS)[:3] == (
        {"[resident memory, shared pages counted in full]": 8192},
        6144,
        7168,
    )
    assert parse_resident_memory(b"", b"Name:\tzombie\n") is None


def test_a_block_of_the_parent_is_not_counted_again_in_its_forks() -> None:
    heaps = {100: {TABLE: [270, 1]}, 120: {}, 240: {}}

    gauges = memory_gauges([(ResidentMemory({}, size, size), {IN_USE: heap}) for size, heap in heaps.items()])

    assert [one[IN_USE] for one in gauges] == [{TABLE: [270, 1]}, {REST: [63, 0]}, {REST: [126, 0]}]
