"""The profile types for calls, SQL queries and event-loop stalls.

Counts are stored as ordinary additive profiles, with the same labels as the process's CPU profile. Selectors, roll-ups,
retention and deduplication therefore need no special handling for counts.
"""

from __future__ import annotations

from typing import Final

from phlareweb.common.profiles.process_state import DEATHS, HEARTBEATS, RUNNING_CALLS, RUNS, WORKER_BUSY
from phlareweb.common.profiles.profile_type import ProfileType

CPU_TIME: Final = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
WALL_TIME: Final = ProfileType("wall", "wall", "nanoseconds", "wall", "nanoseconds")
#: Sampled CPU time beyond the measured time of its upload, see :mod:`ingest.profiles.cpu_estimate`.
CPU_SURPLUS: Final = ProfileType("sampling_surplus", "surplus", "nanoseconds", "", "")
CALLS: Final = ProfileType("calls", "calls", "count", "", "")
#: Wall time of the completed calls.
CALL_DURATION: Final = ProfileType("calls", "duration", "nanoseconds", "", "")
#: The calls and their wall time by bucket, see :mod:`phlareweb.common.profiles.durations`.
BUCKET_CALLS: Final = ProfileType("call_durations", "calls", "count", "", "")
BUCKET_DURATION: Final = ProfileType("call_durations", "duration", "nanoseconds", "", "")
#: Failed calls. The leaf frame names the exception's class or the HTTP status.
FAILURES: Final = ProfileType("call_failures", "failures", "count", "", "")
#: The samples of the slowest and of some failed calls.
SAMPLED_WALL: Final = ProfileType("call_samples", "wall", "nanoseconds", "", "")
SAMPLED_CPU: Final = ProfileType("call_samples", "cpu", "nanoseconds", "", "")
SAMPLED_CALLS: Final = ProfileType("call_samples", "calls", "count", "", "")
QUERIES: Final = ProfileType("sql", "queries", "count", "", "")
QUERY_DURATION: Final = ProfileType("sql", "duration", "nanoseconds", "", "")
#: Calls to other services. The leaf frame names the destination.
OUTGOING_CALLS: Final = ProfileType("outgoing", "requests", "count", "", "")
OUTGOING_DURATION: Final = ProfileType("outgoing", "duration", "nanoseconds", "", "")
OUTGOING_ERRORS: Final = ProfileType("outgoing", "errors", "count", "", "")
#: Incoming requests. The only frame is a checksum of the name that they were addressed to.
ADDRESSED_CALLS: Final = ProfileType("call_hosts", "addressed", "count", "", "")
#: Calls by status, attempts by destination and status, and tasks by queue; see :mod:`ingest.profiles.outcomes`.
CALL_OUTCOMES: Final = ProfileType("call_outcomes", "outcomes", "count", "", "")
DESTINATION_OUTCOMES: Final = ProfileType("destination_outcomes", "attempts", "count", "", "")
TASKS_SENT: Final = ProfileType("tasks_sent", "sent", "count", "", "")
#: The part of the sent tasks that was not due yet.
TASKS_DELAYED: Final = ProfileType("tasks_sent", "delayed", "count", "", "")
#: When delayed tasks become due, and which tasks a worker has discarded.
TASK_EVENTS: Final = ProfileType("task_events", "events", "count", "", "")
#: The calls whose time in a queue is known, and that time.
QUEUED_CALLS: Final = ProfileType("call_queue", "queued", "count", "", "")
QUEUE_TIME: Final = ProfileType("call_queue", "wait", "nanoseconds", "", "")
#: The event streams that have sent their first bytes, and the time until then.
STARTED_STREAMS: Final = ProfileType("call_first_bytes", "streams", "count", "", "")
FIRST_BYTE_TIME: Final = ProfileType("call_first_bytes", "first_byte", "nanoseconds", "", "")
#: Samples of long calls are sent at once, with ``call_state="running"``. When the call ends, they are sent again as
#: these types. The cost of the finished calls is therefore the usual type without that label, plus its backlog.
BACKLOG_WALL: Final = ProfileType("call_backlog", "backlog_wall", "nanoseconds", "", "")
BACKLOG_CPU: Final = ProfileType("call_backlog", "backlog_cpu", "nanoseconds", "", "")
BACKLOG_QUERIES: Final = ProfileType("call_backlog", "backlog_queries", "count", "", "")
BACKLOG_SQL: Final = ProfileType("call_backlog", "backlog_sql", "nanoseconds", "", "")
BACKLOG_REQUESTS: Final = ProfileType("call_backlog", "backlog_requests", "count", "", "")
BACKLOG_OUTGOING: Final = ProfileType("call_backlog", "backlog_outgoing", "nanoseconds", "", "")
BACKLOG_ERRORS: Final = ProfileType("call_backlog", "backlog_errors", "count", "", "")
#: The waits of runs. The leaf frame names a line or a subprocess that ran during the wait.
MEANWHILE: Final = ProfileType("call_meanwhile", "meanwhile", "nanoseconds", "", "")
STALL_TIME: Final = ProfileType("stalls", "stall", "nanoseconds", "", "")
STALLS: Final = ProfileType("stalls", "stalls", "count", "", "")
#: The CPU time of the profiler and of the program, see :mod:`phlareweb.common.text.profiler_cost`.
PROFILER_COST: Final = ProfileType("profiler_cost", "used", "nanoseconds", "", "")
#: What the profiler could not deliver, by cause, see :mod:`phlareweb.common.text.losses`.
PROFILER_LOSSES: Final = (
    ProfileType("profiler_losses", "losses", "count", "", ""),
    ProfileType("profiler_losses", "lost_runs", "count", "", ""),
    ProfileType("profiler_losses", "gap", "nanoseconds", "", ""),
)
#: What the wall samples of calls were waiting for, see :mod:`phlareweb.common.line_costs.wait_reasons`.
THREAD_STATES: Final = ProfileType("thread_states", "state", "nanoseconds", "", "")
#: The versions of Python and of the imported distributions, see :mod:`ingest.insights.releases.analysis.upgrades`.
PACKAGES: Final = ProfileType("packages", "packages", "count", "", "")
#: The type that each of these profiles is usually queried by, and their names. None is a service's default type.
MAIN_COUNTS: Final = (
    CALLS,
    BUCKET_CALLS,
    FAILURES,
    SAMPLED_WALL,
    QUERIES,
    OUTGOING_CALLS,
    ADDRESSED_CALLS,
    CALL_OUTCOMES,
    DESTINATION_OUTCOMES,
    TASKS_SENT,
    TASK_EVENTS,
    QUEUE_TIME,
    FIRST_BYTE_TIME,
    BACKLOG_WALL,
    MEANWHILE,
    CPU_SURPLUS,
    STALL_TIME,
    RUNNING_CALLS,
    DEATHS,
    RUNS,
    WORKER_BUSY,
    HEARTBEATS,
    PROFILER_COST,
    PROFILER_LOSSES[0],
    THREAD_STATES,
    PACKAGES,
)
COUNT_NAMES: Final = frozenset(main.name for main in MAIN_COUNTS)
