"""The profile types that the profiler produces, and the frames that it adds to stacks."""

from __future__ import annotations

from phlareweb.agent.delivery.profiles import Frame, LabelPairs, ProfileSchema, Samples, Stack

SampleKey = tuple[Stack, LabelPairs]
#: What a sampler has collected.
SamplesBySchema = dict[ProfileSchema, Samples]

#: The line of a frame whose function is known, but not its position in that.
UNKNOWN_LINE = 0
MAX_FRAMES = 256
#: The outermost frames that a deeper stack retains.
ROOT_FRAMES = 64
#: An event loop is polled this many times per stall threshold.
POLLS_PER_THRESHOLD = 4
#: The file of a frame whose name is an SQL statement.
SQL_FILE = "<sql>"
#: The file of a frame whose name is the destination of an outgoing call.
OUTGOING_FILE = "<outgoing>"
#: The file of a frame whose name is a line or a subprocess that ran during a wait.
MEANWHILE_FILE = "<meanwhile>"
#: The file of the frame that carries a failure's reason to the uploader, which removes it.
REASON_FILE = "<reason>"
#: The status of a success in a protocol that has no name for it.
OK = "ok"
#: By their number.
GRPC_STATUSES = (
    *("OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS"),
    *("PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED"),
    *("INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED"),
)

_NS, _COUNT, _BYTES = "nanoseconds", "count", "bytes"
_SPACE = ("space", _BYTES)

CALLS = ProfileSchema("calls", (("calls", _COUNT), ("duration", _NS)))
CALL_DURATIONS = CALLS._replace(name="call_durations")
CALL_FAILURES = ProfileSchema("call_failures", (("failures", _COUNT), ("duration", _NS)))
CALL_SAMPLES = ProfileSchema("call_samples", (("wall", _NS), ("cpu", _NS), ("calls", _COUNT)))
#: Samples that were sent before it was known that their call or run would be counted, sent again with its count.
CALL_BACKLOG = ProfileSchema(
    "call_backlog",
    (
        *(("backlog_wall", _NS), ("backlog_cpu", _NS), ("backlog_queries", _COUNT), ("backlog_sql", _NS)),
        *(("backlog_requests", _COUNT), ("backlog_outgoing", _NS), ("backlog_errors", _COUNT)),
    ),
)
#: The waits of a run, with what ran during them as their leaves. The times overlap.
CALL_MEANWHILE = ProfileSchema("call_meanwhile", (("meanwhile", _NS),))
#: One snapshot per upload. It is no gauge, because the server would extend it over the uploads that have no calls.
RUNNING_CALLS = ProfileSchema("running_calls", (("samples", _COUNT),))
DEATHS = ProfileSchema(
    "process_deaths", (("deaths", _COUNT), ("last_stacks", _COUNT), ("running_calls", _COUNT), ("call_age", _NS))
)
RUNS = ProfileSchema(
    "runs", (("runs", _COUNT), ("duration", _NS), ("run_cpu", _NS), ("queries", _COUNT), ("peak_memory", _BYTES))
)
#: The frame of busy time names the route or task, and that of capacity the number of workers in the process.
WORKERS = ProfileSchema("workers", (("busy", _NS), ("capacity", _NS)))
#: The pool of a web server's workers. Other pools run tasks.
WEB_POOL = "web"
#: From the first process of a server, for all its processes. The frame is ``serving``, ``idle`` or ``stopped``.
#: ``transient`` replaces the first two if silence would prove nothing, see ``platforms``.
HEARTBEATS = ProfileSchema("heartbeats", (("heartbeats", _COUNT),))
QUERIES = ProfileSchema("sql", (("queries", _COUNT), ("duration", _NS)))
OUTGOING = ProfileSchema("outgoing", (("requests", _COUNT), ("duration", _NS), ("errors", _COUNT)))
CALL_QUEUE = ProfileSchema("call_queue", (("queued", _COUNT), ("wait", _NS)))
#: The time from the start of a request until its event stream has the first bytes of its body.
CALL_FIRST_BYTES = ProfileSchema("call_first_bytes", (("streams", _COUNT), ("first_byte", _NS)))
#: Requests by the checksum of their ``Host`` header.
CALL_HOSTS = ProfileSchema("call_hosts", (("addressed", _COUNT),))
#: The only frame is, for example, ``ok``, ``HTTP 403``, ``failed`` or ``HTTP 500 failed: ENOSPC``.
CALL_OUTCOMES = ProfileSchema("call_outcomes", (("outcomes", _COUNT),))
#: The only frame is, for example, ``postgresql db-1:5432: ECONNREFUSED``. A status that begins with ``then`` is that of
#: an attempt that was already counted, and failed while its response was read.
DESTINATION_OUTCOMES = ProfileSchema("destination_outcomes", (("attempts", _COUNT),))
#: The only frame is ``TASK to QUEUE``. The second value is the part that is not due yet.
TASKS_SENT = ProfileSchema("tasks_sent", (("sent", _COUNT), ("delayed", _COUNT)))
#: The only frame is ``TASK to QUEUE: EVENT``. A sender has ``due in N min``, and a worker ``revoked`` or ``unknown``.
TASK_EVENTS = ProfileSchema("task_events", (("events", _COUNT),))
# The sampled schemas with two sample types have the amount first and the count second.
CPU = ProfileSchema("process_cpu", (("cpu", _NS), ("samples", _COUNT)), ("cpu", _NS))
WALL = ProfileSchema("wall", (("wall", _NS), ("samples", _COUNT)), ("wall", _NS))
#: The weight of CPU samples beyond the measured time, see ``decoding/estimator.py``. The stack ``SURPLUS`` repeats the
#: sum of the others, so that the measured time is still known after a merge with ``CPU``.
CPU_SURPLUS = ProfileSchema("sampling_surplus", (("surplus", _NS),))
#: By how much the durations of calls exceed their time in ``WALL``. It may be negative.
WALL_RESIDUAL = ProfileSchema("wall_residual", (("residual", _NS),))
LOCK_WAITS = ProfileSchema("mutex", (("delay", _NS), ("contentions", _COUNT)), ("contentions", _COUNT))
LOCK_HOLDS = ProfileSchema("lock_hold", (("hold", _NS), ("releases", _COUNT)))
STALLS = ProfileSchema("stalls", (("stall", _NS), ("stalls", _COUNT)))
EXCEPTIONS = ProfileSchema("exceptions", (("exceptions", _COUNT),))
ALLOCATIONS = ProfileSchema("memory", (("alloc_space", _BYTES), ("alloc_objects", _COUNT)), _SPACE)
IN_USE = ProfileSchema("memory", (("inuse_space", _BYTES), ("inuse_objects", _COUNT)), _SPACE, is_gauge=True)
PEAK = ProfileSchema("memory", (("inuse_peak_space", _BYTES),), _SPACE, is_gauge=True)
#: Not in bytes, because a server takes any gauge in bytes for memory that the service uses.
MEMORY_LIMIT = ProfileSchema(
    "memory_limit", (("inuse_limit", "kibibytes"), ("inuse_working_set", "kibibytes")), is_gauge=True
)
#: What the wall samples of calls were waiting for, by their innermost frame.
THREAD_STATES = ProfileSchema("thread_states", (("state", _NS),))
PACKAGES = ProfileSchema("packages", (("packages", _COUNT),))
#: The CPU time of the profiler's threads, of the uploader and of the program, for all workers of a service.
PROFILER_COST = ProfileSchema("profiler_cost", (("used", _NS),))
#: What did not reach the server, by cause, at the time when the count did. See ``delivery/losses.py``.
PROFILER_LOSSES = ProfileSchema("profiler_losses", (("losses", _COUNT), ("lost_runs", _COUNT), ("gap", _NS)))
#: The uploader makes ``PACKAGES`` of it.
IMPORTS = ProfileSchema("imports", (("imports", _COUNT),))
#: At the end of a process, its wall time on the critical path of its run.
RUN_PATH = ProfileSchema("run_path", (("wall", _NS),))
#: The wall time of all threads and tasks of a run's process, with ``timeline.SlotLabels``.
TIMELINE = ProfileSchema("timeline", (("wall", _NS),))
#: Like ``THREAD_STATES``, for the samples outside calls. A run sends them as that when it ends.
RUN_STATES = THREAD_STATES._replace(name="run_states")
#: The only frame has the text of a notebook's cell as its name, and the path that the cell's frames have.
CELLS = ProfileSchema("cells", (("cells", _COUNT),))
#: The only frame is a test's function. The times are those of the test itself, and of its setup and teardown.
TEST_TIMES = ProfileSchema("test_times", (("cases", _COUNT), ("call", _NS), ("fixtures", _NS)))
#: The frames are a line, and two whose line numbers are the first and the last column of an expression in it.
EXPRESSIONS = ProfileSchema("expressions", (("time", _NS),))
NEVER_UPLOADED = (IMPORTS, WALL_RESIDUAL, RUN_PATH, TIMELINE, RUN_STATES, CELLS, TEST_TIMES, EXPRESSIONS)

#: The label of samples that are sent while their call is still running. ``CALL_BACKLOG`` repeats them at its end.
STILL_RUNNING: LabelPairs = (("call_state", "running"),)
#: The route of a request that no known framework has routed.
NO_ROUTE = ("route", "[no route]")
#: The task of all cells that a notebook runs.
NOTEBOOK_TASK = "notebook cell"
STREAM_KIND, RUN_KIND = ("call_kind", "stream"), ("call_kind", "run")

#: These separate a stack from the one that started it, see ``stack_links.py``.
CHILD_TASK: Frame = ("[child task]", "", 0)
WORKER_THREAD: Frame = ("[worker thread]", "", 0)
WORKER_PROCESS: Frame = ("[worker process]", "", 0)
GARBAGE_COLLECTION: Frame = ("[garbage collection]", "", 0)
INTERPRETER_EXIT: Frame = ("[interpreter exit]", "", 0)
#: The CPU time of a run's descendants that has no samples: other programs, and the start and the exit of Python.
SUBPROCESSES: Frame = ("[subprocesses]", "", 0)
NATIVE_THREADS: Frame = ("[native threads]", "", 0)
NO_PYTHON_FRAME: Frame = ("[no Python frame]", "", 0)
NOT_SAMPLED: Frame = ("[not sampled]", "", 0)
#: CPU time that the samples have missed only by chance, unlike work that the sampler cannot see.
BETWEEN_SAMPLES: Stack = (NOT_SAMPLED, ("[between samples]", "", 0))
SURPLUS: Frame = ("[surplus]", "", 0)
OTHER_RESIDENT: Frame = ("[resident memory without a stack]", "", 0)
#: The innermost frame of a crash whose own stack is unknown. The process may have left the other frames since.
EARLIER_SAMPLE: Frame = ("[sampled before the crash]", "", 0)
TRUNCATED: Frame = ("[truncated]", "", 0)
WAITING_FOR_GIL: Frame = ("[waiting for the GIL]", "", 0)


def add_sample(samples: Samples, key: SampleKey, first: int, second: int) -> None:
    """Add a pair of values to the sample with the given stack and labels, creating the sample if necessary."""
    values = samples.setdefault(key, [0, 0])
    values[0] += first
    values[1] += second
