"""A program behaves the same with and without the profiler, and is profiled in every supported environment."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.integration.agent.receiver import ProfileReceiver, run
from tests.support.agent.interpreters import PYTHONS, interpreter
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.default_pace]

#: Each program, with its exit status and a part of its output that shows it did what it is meant to.
PROGRAMS = {
    "terminate_in_c_call": (0, "-15"),
    "leave_busy_pool": (0, "left"),
    "terminate_itself": (-15, ""),
    "terminate_after_own_handler": (-15, "handled"),
    "inherit_ignored_signals": (0, "alive"),
    "write_to_closed_pipe": (-13, ""),
    "inspect_process": (0, "['MainThread']"),
    "inspect_sigterm_in_c": (0, "True"),
    "wait_with_garbage_and_mocks": (0, "True"),
    "refer_to_loop_methods": (0, "weak: True"),
    "use_own_signals": (0, "[27]"),
    "interrupt_while_raising": (0, "100 arrived"),
    "wait_for_blocked_signal": (0, "15"),
    "sleep_in_c": (0, "{0}"),
    "replace_process": (4, "30000"),
    "fail": (1, ""),
    "trace_with_ddtrace": (0, "traces arrived: True"),
}


def outcome(*command: str) -> tuple[int, str, list[str]]:
    """Return the exit status, the output, and the lines on stderr that are not the profiler's."""
    done = run(command)
    assert "not profiled" not in done.stderr
    assert "compiled part" not in done.stderr
    return done.returncode, done.stdout, [line for line in done.stderr.splitlines() if not line.startswith("phlare: ")]


@pytest.mark.parametrize("name", PROGRAMS)
@pytest.mark.oldest
def test_output_and_exit_status_are_the_same(receiver: ProfileReceiver, name: str) -> None:
    command = (sys.executable, "behaviour.py", name)
    status, output = PROGRAMS[name]

    plain = outcome(*command)

    assert plain[0] == status, plain
    assert output in plain[1]
    assert outcome(*receiver.phlare_run(), *command) == plain


@pytest.mark.parametrize("python", PYTHONS)
@pytest.mark.parametrize("name", ["fork_alone", "fork_beside_thread"])
@pytest.mark.external
def test_the_profiler_does_not_change_fork_warnings(receiver: ProfileReceiver, python: str, name: str) -> None:
    command = (interpreter(python), "behaviour.py", name)

    assert outcome(*receiver.phlare_run(), *command) == outcome(*command)


@pytest.mark.parametrize("python", PYTHONS)
@pytest.mark.external
def test_one_binary_reads_stacks_labels_locks_and_exceptions_of_each_python(
    receiver: ProfileReceiver, python: str
) -> None:
    code = "import sys, resources; resources.all_types(); print(sys.version_info >= (3, 12))"

    has_monitoring = receiver.profile([interpreter(python), "-c", code], "--memory").stdout == "True\n"

    wait_for(lambda: receiver.cpu_seconds("compute", step="all") > 0.05, "the labelled CPU time arrives")
    for sample_type in ("wall", "hold", "alloc_space"):
        wait_for(lambda kind=sample_type: receiver.total(kind, "all_types", step="all") > 0, sample_type)
    if has_monitoring:
        wait_for(lambda: receiver.total("exceptions", "all_types", exception="builtins.KeyError") > 0, "exceptions")


@pytest.mark.slow
def test_cpu_time_is_still_sampled_when_the_program_uses_its_own_signals(receiver: ProfileReceiver) -> None:
    receiver.profile([sys.executable, "behaviour.py", "use_own_signals"])

    wait_for(lambda: receiver.cpu_seconds("compute") > 0.1, "the CPU time arrives")


@pytest.mark.parametrize("order", ["before", "after"])
@pytest.mark.slow
def test_opentelemetry_and_datadog_settings_do_not_displace_the_profiler(receiver: ProfileReceiver, order: str) -> None:
    instrument, profile = [str(Path(sys.executable).with_name("opentelemetry-instrument"))], receiver.phlare_run()
    wrappers = [*instrument, *profile] if order == "before" else [*profile, *instrument]
    code = """
import subprocess, sys, resources
from opentelemetry import trace
with trace.get_tracer("shop").start_as_current_span("checkout"):
    resources.compute(0.8)
    subprocess.run([sys.executable, "-c", "import resources; resources.compute(0.8)"], check=True)
"""
    exporters = {"OTEL_TRACES_EXPORTER": "console", "OTEL_METRICS_EXPORTER": "none", "OTEL_LOGS_EXPORTER": "none"}

    done = run([*wrappers, sys.executable, "-c", code], DD_SERVICE="shop", DD_ENV="test", **exporters)

    assert '"name": "checkout"' in done.stdout, done.stderr
    wait_for(lambda: receiver.cpu_seconds("compute") > 1.1, f"the CPU time of both processes arrives; {done.stderr}")
