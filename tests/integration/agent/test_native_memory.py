"""``--native-memory`` charges each block of the C allocator to its Python line, once, and never harms the program."""

from __future__ import annotations

import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from phlareweb.agent.schemas import NO_PYTHON_FRAME
from tests.integration.agent.programs.native_heap import LARGE, WAYS
from tests.integration.agent.receiver import PROGRAMS, ProfileReceiver
from tests.support.agent.interpreters import interpreter
from tests.support.cases import all_for_release_but
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.xdist_group("sanitizers")]

#: Python's own small allocations add a sample here and there.
NOISE = LARGE // 8
#: Stands in for a security policy that forbids changes to loaded libraries.
DENYING_MPROTECT = """
#include <errno.h>
int mprotect(void *address, unsigned long size, int protection) { return errno = EACCES, -1; }
"""

#: Runs a scenario in a set-up, and returns the bytes that each use holds at the end.
Play = Callable[[str, str], Counter[str]]


def compiled(source: Path, folder: Path) -> str:
    """Build a library whose offset table is read-only."""
    library = folder / f"{source.stem}.so"
    flags = ["-shared", "-fPIC", "-pthread", "-fno-builtin", "-Wl,-z,relro,-z,now"]
    subprocess.run(["gcc", *flags, source, "-o", library], check=True)
    return str(library)


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> str:
    return compiled(PROGRAMS / "native_heap.c", tmp_path_factory.mktemp("library"))


def last_heap(receiver: ProfileReceiver) -> Counter[str]:
    wait_for(lambda: bool(receiver.select("inuse_space", use="end")), "the last snapshot arrives")
    end = receiver.select("inuse_space", use="end")[0]
    held: Counter[str] = Counter()
    for sample in receiver.select("inuse_space", process=end.labels["process"]):
        if sample.time_ns == end.time_ns:
            held[sample.labels.get("use", sample.functions[0])] += sample.value
    return held


@pytest.fixture
def play(receiver: ProfileReceiver, library: str, request: pytest.FixtureRequest) -> Play:
    def python_of(setup: str) -> list[str]:
        match setup:
            case "loaded late":
                return [sys.executable]
            case "loaded first":
                return ["env", f"LD_PRELOAD={library}", sys.executable]
            case "jemalloc":
                return ["env", f"LD_PRELOAD=libjemalloc.so.2 {library}", sys.executable]
            case "sanitizers":
                options = "ASAN_OPTIONS=detect_leaks=0:allocator_may_return_null=1"
                return [*request.getfixturevalue("sanitized"), options, sys.executable]
            case "Debian":  # it is not position-independent, so the address of malloc is a stub in the executable
                return ["/usr/bin/python3"]
        return [interpreter(setup)]

    def play_scenario(scenario: str, setup: str) -> Counter[str]:
        command = [*python_of(setup), "native_heap.py", scenario, library]
        errors = receiver.profile(command, "--native-memory", PHLARE_AGENT_UPLOAD_SECONDS="1").stderr
        assert not any(text in errors for text in ("ERROR", "Error", "hooked", "compiled part")), errors
        return last_heap(receiver)

    return play_scenario


@pytest.mark.parametrize(
    "setup",
    all_for_release_but(
        ["loaded late", "loaded first", "jemalloc", "sanitizers", "Debian", "3.14"],
        "loaded late",
        "sanitizers",
        "Debian",
    ),
)
def test_each_block_counts_once_until_it_is_freed(receiver: ProfileReceiver, play: Play, setup: str) -> None:
    held = play("hold", setup)

    for use in (*WAYS, "python", "failure", NO_PYTHON_FRAME[0]):
        assert held[use] == pytest.approx(LARGE, abs=NOISE), use
    assert held["small"] == pytest.approx(LARGE, rel=0.35)  # 30 to 60 evenly spaced samples
    is_preloaded = setup in ("loaded first", "jemalloc")
    assert held["constructor"] == pytest.approx(0 if is_preloaded else LARGE, abs=NOISE)
    assert {use: size for use, size in held.items() if use.startswith("freed") and size > NOISE} == {}
    largest = max(receiver.select("inuse_space", use="malloc"), key=lambda sample: sample.value)
    source = (PROGRAMS / "native_heap.py").read_text("utf-8").splitlines()
    assert source[largest.lines[0] - 1].strip() == "library.allocate(way, LARGE)"


def test_blocks_whose_free_is_not_seen_do_not_add_up_to_a_leak(receiver: ProfileReceiver, play: Play) -> None:
    assert play("free_unseen", "loaded late")["freed unseen"] < NOISE
    assert receiver.total("alloc_space", use="freed unseen") > LARGE


@pytest.mark.parametrize("setup", all_for_release_but(["loaded first", "jemalloc", "sanitizers"], "sanitizers"))
def test_no_block_is_lost_or_left_over_among_threads_and_forks(
    receiver: ProfileReceiver, play: Play, setup: str
) -> None:
    held = play("stress", setup)

    assert receiver.total("alloc_space", use="churn") > 10 * LARGE
    assert held["churn"] + held[NO_PYTHON_FRAME[0]] < NOISE
    assert held["state"] == pytest.approx(LARGE, abs=NOISE)  # only the forks have freed it


@pytest.mark.parametrize("setup", all_for_release_but(["loaded late", "sanitizers", "3.14"], "sanitizers"))
def test_threads_may_allocate_while_the_interpreter_exits(receiver: ProfileReceiver, play: Play, setup: str) -> None:
    play("exit_while_allocating", setup)

    assert receiver.total("alloc_space", NO_PYTHON_FRAME[0]) > 0


def test_only_the_option_hooks_malloc_and_no_page_stays_writable(receiver: ProfileReceiver) -> None:
    code = """if True:
        import ctypes
        libc = ctypes.CDLL("libc.so.6")
        print(bytes(libc.malloc) != bytes(libc["__libc_malloc"]))
        ranges = [line.split()[0].split("-") for line in open("/proc/self/maps") if " rw" in line and ".so" in line]
        print(sum(int(end, 16) - int(start, 16) for start, end in ranges))
    """

    is_hooked, writable_bytes = receiver.profile([sys.executable, "-c", code], "--memory").stdout.split()
    with_option = receiver.profile([sys.executable, "-c", code], PHLARE_AGENT_NATIVE_MEMORY="1").stdout.split()

    assert (is_hooked, with_option) == ("False", ["True", writable_bytes])


def test_where_libraries_cannot_be_changed_the_program_runs_with_one_notice(
    receiver: ProfileReceiver, library: str, tmp_path: Path
) -> None:
    (source := tmp_path / "policy.c").write_text(DENYING_MPROTECT)
    command = ["env", f"LD_PRELOAD={compiled(source, tmp_path)}", sys.executable, "native_heap.py", "hold", library]

    done = receiver.profile(command, "--native-memory", PHLARE_AGENT_UPLOAD_SECONDS="1")

    assert done.stderr.count("malloc cannot be hooked (Permission denied)") == 1
    held = last_heap(receiver)
    assert (held["python"], held["malloc"]) == pytest.approx((LARGE, 0), abs=NOISE)
