"""A wait that was not followed lists the lines that the rest of the program was on at the same time."""

from __future__ import annotations

from phlareweb.agent.delivery.meanwhile import Meanwhile
from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.delivery.timeline import OPEN_SLOTS, SLOT_NS, Activity, SlotLabels, Strand
from phlareweb.agent.schemas import CHILD_TASK

JOIN = (("Queue.join", "/usr/lib/python3.12/queue.py", 90), ("main", "/app/job.py", 9))
STORE = (("send", "/env/site-packages/httpx/_client.py", 5), ("store", "/app/job.py", 4))
FORKED = (("BaseProcess._bootstrap", "/usr/lib/python3.12/multiprocessing/process.py", 1), ("main", "/app/job.py", 8))


def add(
    found: Meanwhile, slots: range, stack: Stack, strand: Strand, activity: Activity, is_first: bool = True
) -> None:
    for slot in slots:
        found.add(SlotLabels(slot, strand, activity), stack, SLOT_NS, is_first, ())


def slots_by_line(found: Meanwhile, path_slots: int, wait: Stack = JOIN) -> dict[str, float]:
    stacks = found.stacks({wait: path_slots * SLOT_NS})
    assert all(stack[1:] == wait for stack in stacks)
    return {stack[0][0]: wall_ns / SLOT_NS for stack, wall_ns in stacks.items()}


def test_a_line_has_the_part_of_the_wait_in_which_any_strand_was_on_it() -> None:
    found = Meanwhile()
    add(found, range(10, 20), JOIN, Strand.MAIN_THREAD, Activity.WAITS_FOR_LOCK)
    for strand in (Strand.THREAD, Strand.THREAD, Strand.TASK):
        add(found, range(16), STORE, strand, Activity.WAITS)
    add(found, range(17, 30), STORE[:1], Strand.MAIN_THREAD, Activity.RUNS, is_first=False)
    found.add_subprocess(19, "git", SLOT_NS)

    assert slots_by_line(found, 10) == {"store (job.py:4)": 6, "library httpx": 3, "subprocess git": 1}


def test_idle_workers_and_the_waiting_threads_of_libraries_are_left_out() -> None:
    found = Meanwhile()
    add(found, range(10), JOIN, Strand.MAIN_THREAD, Activity.WAITS)
    add(found, range(10), STORE, Strand.THREAD, Activity.WAITS_FOR_LOCK)
    add(found, range(10), STORE[:1], Strand.THREAD, Activity.WAITS)
    add(found, range(10), FORKED, Strand.MAIN_THREAD, Activity.WAITS, is_first=False)

    assert slots_by_line(found, 10) == {}


def test_a_wait_that_was_followed_to_its_cause_lists_nothing() -> None:
    found = Meanwhile()
    add(found, range(10), JOIN, Strand.MAIN_THREAD, Activity.WAITS_FOR_LOCK)
    add(found, range(10), STORE, Strand.THREAD, Activity.RUNS)

    assert slots_by_line(found, 1) == {}


def test_the_main_greenlet_lists_the_others_but_not_itself() -> None:
    found = Meanwhile()
    for stack in (JOIN, (*STORE, CHILD_TASK, JOIN[1])):
        add(found, range(10), stack, Strand.TASK, Activity.WAITS)

    assert slots_by_line(found, 10) == {"store (job.py:4)": 10}


def test_a_child_task_of_a_long_run_lists_other_processes_but_not_its_siblings() -> None:
    found, slots, wait = Meanwhile(), 3 * OPEN_SLOTS, (*JOIN, CHILD_TASK, JOIN[1])
    for slot in range(slots):
        add(found, range(slot, slot + 1), wait, Strand.TASK, Activity.WAITS)
        add(found, range(slot, slot + 1), STORE, Strand.TASK, Activity.WAITS)
        found.add_subprocess(slot, "ffmpeg", SLOT_NS)

    assert slots_by_line(found, slots, wait) == {"subprocess ffmpeg": slots}
