"""Defines the profile types and the frames in which the profiler reports running calls, deaths and runs."""

from __future__ import annotations

import re
from typing import Final

from phlareweb.common.profiles.profile_type import ProfileType

#: One snapshot per process and upload. The leaf frame is the age of the calls. Snapshots must not be added up.
RUNNING_CALLS: Final = ProfileType("running_calls", "samples", "count", "", "")
#: Every live process sends this gauge at every upload, with the timestamp of its snapshot of running calls.
RESIDENT: Final = ProfileType("memory", "inuse_resident_space", "bytes", "space", "bytes")
HEAP: Final = ProfileType("memory", "inuse_space", "bytes", "space", "bytes")
#: The heap when it was largest since the previous upload.
HEAP_PEAK: Final = ProfileType("memory", "inuse_peak_space", "bytes", "space", "bytes")
#: One process per cgroup and uploader sends these two, so their series must not be added up.
CGROUP_LIMIT: Final = ProfileType("memory_limit", "inuse_limit", "kibibytes", "", "")
CGROUP_USAGE: Final = ProfileType("memory_limit", "inuse_working_set", "kibibytes", "", "")
BYTES_PER_KIB: Final = 1024

#: These four are stamped with the time of death. Their leaf frame is the ending, such as ``signal SIGSEGV``.
DEATHS: Final = ProfileType("process_deaths", "deaths", "count", "", "")
LAST_STACKS: Final = ProfileType("process_deaths", "last_stacks", "count", "", "")
LAST_CALLS: Final = ProfileType("process_deaths", "running_calls", "count", "", "")
LAST_CALL_AGE: Final = ProfileType("process_deaths", "call_age", "nanoseconds", "", "")
#: The wall time of the failed calls, by the same stacks as their number.
FAILURE_DURATION: Final = ProfileType("call_failures", "duration", "nanoseconds", "", "")

#: These five are stamped with the end of a script's run. Their only frame is the ending.
RUNS: Final = ProfileType("runs", "runs", "count", "", "")
RUN_DURATION: Final = ProfileType("runs", "duration", "nanoseconds", "", "")
RUN_CPU: Final = ProfileType("runs", "run_cpu", "nanoseconds", "", "")
RUN_QUERIES: Final = ProfileType("runs", "queries", "count", "", "")
RUN_PEAK: Final = ProfileType("runs", "peak_memory", "bytes", "", "")

#: The leaf frame of busy time names the route or task, and that of capacity the number of workers in the process.
WORKER_BUSY: Final = ProfileType("workers", "busy", "nanoseconds", "", "")
WORKER_CAPACITY: Final = ProfileType("workers", "capacity", "nanoseconds", "", "")
LABEL_WORKER_POOL: Final = "worker_pool"
WEB_POOL: Final = "web"
#: The first process of a server sends these with every upload, and one more if it is stopped in order.
HEARTBEATS: Final = ProfileType("heartbeats", "heartbeats", "count", "", "")
SERVING: Final = "serving"
STOPPED: Final = "stopped"
#: The only frame before the stop if silence would prove nothing, as on a platform that freezes idle instances.
TRANSIENT: Final = "transient"

#: The leaf frame of a call that failed because its process ended is this prefix and the ending.
ENDED_PREFIX: Final = "process ended: "
#: The innermost frame of a crash whose own stack is unknown. The process may have left the other frames since.
EARLIER_SAMPLE: Final = "[sampled before the crash]"
OUT_OF_MEMORY: Final = "out of memory"
TIMED_OUT: Final = "timed out"
_ORDERLY_ENDINGS: Final = frozenset(
    {"exit status 0", "signal SIGHUP", "signal SIGINT", "signal SIGQUIT", "signal SIGTERM"}
)
_AGE_FRAME: Final = re.compile(r">= ([0-9]{1,9}) s")


def age_seconds(frame: str) -> int | None:
    """Return the lower bound of the age that a leaf frame of :data:`RUNNING_CALLS` names, or None for other frames."""
    match = _AGE_FRAME.fullmatch(frame)
    return int(match[1]) if match else None


def is_killed(failure: str) -> bool:
    """Return whether the leaf frame of a failure says that the process died. A deploy ends calls too, but in order."""
    return failure.startswith(ENDED_PREFIX) and failure.removeprefix(ENDED_PREFIX) not in _ORDERLY_ENDINGS
