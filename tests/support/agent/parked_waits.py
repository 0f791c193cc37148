"""Checks the critical path of a script in ``programs/parked_waits.py``."""

from tests.integration.agent.programs.parked_waits import WAITING_LINES
from tests.integration.agent.receiver import ProfileReceiver
from tests.support.waiting import wait_for

#: The variable that the script needs.
ON_REQUEST = {"_PHLARE_PACE": "on request"}


def assert_exact_path(receiver: ProfileReceiver, name: str) -> None:
    """Check that the run's path has each line at which the script has waited, and none of its background tasks."""
    wait_for(lambda: receiver.total("runs") == 1, "the run arrives")
    path = [sample for sample in receiver.select("backlog_wall") if sample.value]
    frames = {
        (function.rpartition(".")[2], line)
        for sample in path
        for function, line in zip(sample.functions, sample.lines, strict=True)
    }
    lines = [function for function, _ in frames]

    counts = {function: lines.count(function) for function in ("fetch", "upload", "heartbeat", "forgotten")}
    assert counts == {"fetch": WAITING_LINES[name], "upload": 1, "heartbeat": 0, "forgotten": 0}, path
    assert sum(sample.value for sample in path) <= receiver.total("duration", __name__="runs")
