"""Profiles name the function that used the CPU, the lock or the memory, and are true to scale."""

from __future__ import annotations

import json
import shutil
import sys
from pathlib import Path

import pytest

from tests.integration.agent.accuracy import KINDS, assert_true_shares, score, true_costs
from tests.integration.agent.receiver import PROGRAMS, ProfileReceiver, run
from tests.integration.agent.services import shown_shares
from tests.support.cases import all_for_release_but, for_release
from tests.support.cluster.cluster import ROOT
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

MIB = 1 << 20
#: One CPU second gives about 250 samples, so shares have a standard deviation of about 3 points.
MIN_SCORE = 0.8


def scenario(receiver: ProfileReceiver, name: str, *options: str, **variables: str) -> str:
    return receiver.profile([sys.executable, "resources.py", name], *options, **variables).stdout


@pytest.mark.default_pace
@pytest.mark.parametrize("kind", all_for_release_but([*KINDS, "system_calls"], "threads", "event_loop", "fork_per_job"))
def test_cpu_time_is_attributed_to_the_function_that_used_it(receiver: ProfileReceiver, kind: str) -> None:
    idle = "0.1" if kind == "bursts" else "0.4"
    seconds = "2" if kind == "system_calls" else "1"  # a long system call gets one sample

    done = receiver.profile([sys.executable, "known_costs.py", kind, seconds, idle])

    assert_true_shares(receiver, true_costs(done.stdout))


@pytest.mark.release
@pytest.mark.parametrize("service", ["uwsgi-threads", "uvloop", "rq"])
def test_handlers_of_servers_and_queues_have_their_cpu_time_and_labels(
    receiver: ProfileReceiver, service: str, tmp_path: Path
) -> None:
    shares = shown_shares(receiver, service, tmp_path, seconds=1, load=0.6)

    del shares["validate"]  # too few samples in one second
    per_call = {name: shares.pop(name) for name in list(shares) if name.endswith("per call")}
    assert shares == pytest.approx(dict.fromkeys(shares, 1), abs=0.35)
    # Django's handlers do not measure the framework's warm-up, which weighs heavily in one second.
    if service == "uvloop":
        assert per_call == pytest.approx({"/cart per call": 1, "/search per call": 1}, abs=0.1)


def test_without_the_native_extension_the_main_thread_is_accurate_and_missing_features_are_reported(
    receiver: ProfileReceiver, tmp_path: Path
) -> None:
    shutil.copytree(ROOT / "phlareweb", tmp_path / "phlareweb", ignore=shutil.ignore_patterns("*.so"))
    start = f"import runpy; from phlareweb import agent; agent.start('plain', {receiver.url!r})"
    program = f"{start}; runpy.run_path('known_costs.py', run_name='__main__')"

    # -S keeps an editable installation from finding the checkout's binary.
    done = run([sys.executable, "-S", "-c", program, "bursts", "1", "0.1"], PYTHONPATH=str(tmp_path))
    true = true_costs(done.stdout)
    wait_for(lambda: receiver.cpu_seconds() >= 0.9 * sum(true.values()), f"CPU time arrives; {done.stderr}")

    assert score(true, receiver.cpu_seconds) >= MIN_SCORE
    assert receiver.total("wall", "wait") > 0
    assert "compiled part is missing" in done.stderr
    assert "locks, exceptions, allocations" in done.stderr


@pytest.mark.release
def test_a_running_generator_has_its_callers_when_another_thread_samples_it(receiver: ProfileReceiver) -> None:
    program = """if True:
        import time
        end = time.thread_time() + 3
        while time.thread_time() < end:
            sum(number * number for number in range(100_000))
    """
    receiver.profile([sys.executable, "-c", program])
    wait_for(lambda: receiver.cpu_seconds() >= 2.9, "all CPU time arrives")

    samples = receiver.select("wall", "<genexpr>")
    without_callers = [sample for sample in samples if len(sample.functions) == 1]
    assert sum(sample.value for sample in without_callers) < 0.06 * sum(sample.value for sample in samples)


@pytest.mark.parametrize("loop", ["asyncio", *for_release("uvloop")])
def test_a_coroutine_has_its_callers_and_an_idle_task_only_wall_time(receiver: ProfileReceiver, loop: str) -> None:
    scenario(receiver, f"{loop}_tasks")
    wait_for(lambda: receiver.total("wall", "idle", task="idle-_") > 0, "the idle task has wall time")

    stacks = {one.functions[one.functions.index("compute") :][:3] for one in receiver.select("cpu", "compute")}
    assert stacks == {("compute", "inner", "outer")}
    assert receiver.cpu_seconds("compute", task="busy") == pytest.approx(0.5, rel=0.35)
    assert receiver.cpu_seconds("idle") < 0.02


def test_garbage_collection_has_its_own_frame(receiver: ProfileReceiver) -> None:
    seconds = float(scenario(receiver, "collect_garbage"))
    wait_for(lambda: receiver.cpu_seconds() >= seconds, "all CPU time arrives")

    assert receiver.cpu_seconds("[garbage collection]") == pytest.approx(seconds, rel=0.35)


@pytest.mark.release
def test_a_python_thread_that_exits_is_not_mistaken_for_a_native_thread(receiver: ProfileReceiver) -> None:
    scenario(receiver, "exiting_threads")
    wait_for(lambda: receiver.cpu_seconds("digest") > 0, "the CPU time arrives")

    assert [one for one in receiver.select("cpu", "digest") if one.functions[0] == "[native threads]"] == []


def test_non_ascii_function_names_and_their_line_numbers_are_preserved(receiver: ProfileReceiver) -> None:
    scenario(receiver, "generated_code")
    wait_for(lambda: receiver.cpu_seconds() >= 0.3, "all CPU time arrives")

    for name in ("größe", "计算", "𠮷"):
        assert max(receiver.select("cpu", name), key=lambda one: one.value).lines[0] == 3


def test_lock_wait_and_hold_times_are_close_to_the_measured_times(receiver: ProfileReceiver) -> None:
    true = json.loads(scenario(receiver, "contend"))
    wait_for(lambda: receiver.total("delay", "update") > 0.7e9 * true["waited"], "the waits arrive")

    assert receiver.total("delay", "update") / 1e9 == pytest.approx(true["waited"], rel=0.25)
    assert receiver.total("hold", "update") / 1e9 == pytest.approx(true["held"], rel=0.35)
    assert not receiver.select("delay", "join")
    source = (PROGRAMS / "resources.py").read_text("utf-8").splitlines()
    locks = {one.labels["lock"] for one in receiver.select("delay", "update")}
    assert locks == {f"resources.py:{source.index('        with lock:') + 1}"}


def test_each_way_to_acquire_a_lock_has_its_wait_and_its_hold(receiver: ProfileReceiver) -> None:
    durations_ns = json.loads(receiver.profile([sys.executable, "acquisitions.py"]).stdout)
    wait_for(lambda: receiver.total("delay", "wait_for_release") and receiver.total("hold"), "the locks arrive")

    for name in ("hold_without_blocking", "hold_without_arguments", "fail_without_blocking", "time_out"):
        assert 0.1e9 <= receiver.total("hold", name) <= durations_ns[name], name
    for name in ("time_out", "wait_for_release"):
        assert 0.1e9 <= receiver.total("delay", name) <= durations_ns[name], name
    for name in ("hold_without_blocking", "hold_without_arguments"):
        assert receiver.total("delay", name) == 0, name


def test_each_kind_of_leak_is_attributed_to_its_function_and_other_resident_memory_is_shown(
    receiver: ProfileReceiver,
) -> None:
    scenario(receiver, "leak", "--memory")

    def latest(function: str) -> float:
        samples = receiver.select("inuse_peak_space")
        last = [one for one in samples if one.time_ns == max(one.time_ns for one in samples)]
        return sum(one.value for one in last if function in one.functions) / MIB

    wait_for(lambda: latest("[resident memory without a stack]") >= 40, "the mapping is shown")
    for function in ("leak_bytes", "leak_arrays", "leak_lists", "leak_small_objects"):
        assert latest(function) == pytest.approx(40, rel=0.1), function
    assert latest("churn") < 5
    assert receiver.total("alloc_space", "churn") / MIB == pytest.approx(40, rel=0.1)


def test_a_short_program_shows_its_peak_as_memory_in_use(receiver: ProfileReceiver) -> None:
    scenario(receiver, "peak", "--memory", PHLARE_AGENT_UPLOAD_SECONDS="300")

    def largest() -> float:
        return max([one.value for one in receiver.select("inuse_space", "load")], default=0) / MIB

    wait_for(lambda: largest() > 55, "the peak is shown")
    assert largest() == pytest.approx(60, rel=0.05)


def test_each_process_reports_its_own_memory(receiver: ProfileReceiver) -> None:
    scenario(receiver, "hold_in_forks", "--memory", PHLARE_AGENT_UPLOAD_SECONDS="300")

    def by_series() -> dict[frozenset[tuple[str, str]], int]:
        # A small allocation in the barrier's wait is sometimes sampled too, and has `hold` as its caller.
        samples = [one for one in receiver.select("inuse_space", "hold") if one.functions[0] == "hold"]
        return {frozenset(one.labels.items()): one.value for one in samples}

    wait_for(lambda: len(by_series()) == 3, "three series arrive")
    assert sum(by_series().values()) / MIB == pytest.approx(90, rel=0.02)
