"""The compiled part of the profiler. Its sources are in the folder ``native``."""

from collections.abc import Callable
from contextvars import Context, ContextVar
from types import FrameType
from typing import Any

from phlareweb.agent.calls import Call
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.layout import Layout
from phlareweb.agent.native_ids import DefinitionIds
from phlareweb.agent.queries import Operation

def open(
    layout: Layout, labels: ContextVar[Any], span: ContextVar[bytes], call: ContextVar[Any], link: ContextVar[object], /
) -> None:
    """Allocate the tables. Raises OSError if the process may not read its own memory, or is profiled already."""

def measure_layout(generator: object, first_argument: object, frame: FrameType, /) -> bool:
    """Find the offsets that ``Layout`` lacks, given the calling generator; return whether that works."""

def probe() -> object:
    """Log the caller's stack as a wall sample. Its detail is 1 if the thread state is plausible."""

def define(value: bytes, /) -> int:
    """Store a serialized value and return its id, or 0 if the table is full."""

def describe(kind: int, owner: object, definition: int, /) -> None:
    """Associate a definition with the address of an object."""

def add_renderer(code: object, /) -> None:
    """Show each frame of ``code`` as the template line that describes its first argument."""

def hook_calls(
    label_ids: DefinitionIds,
    statement_ids: DefinitionIds,
    merge_labels: Callable[[LabelPairs, LabelPairs], LabelPairs],
    encode_failure: Callable[[BaseException | str], bytes],
    awaiting: ContextVar[object],
    ensure_started: Callable[[], None],
    reattach: Callable[[], None],
    is_own_error: Callable[[BaseException], bool],
    /,
) -> None:
    """Supply the slow paths of calls and queries, which run in the program's threads.

    ``ensure_started`` is called for a call that begins while nothing is recorded, and ``reattach`` when the log has not
    been read for several seconds.
    """

def open_log() -> int:
    """Begin a new log and return its descriptor, which the caller closes. Raises OSError."""

def start(cpu_period_ns: int, wall_period_ns: int, may_signal_threads: bool, /) -> None:
    """Start recording in this process. Raises OSError. A fork does not record until it calls this itself."""

def flush() -> None:
    """Log the CPU time of each thread, and end the log's current interval."""

def sample_now() -> None:
    """Wait for a new wall-clock sample of all threads, and then of all tasks. For tests; see ``pace`` in system.h."""

def stop() -> None:
    """Flush, delete the timers, end the sampling threads and close the log."""

def expect_spans() -> None:
    """From now on, look for a sampled span before the budget skips a CPU sample."""

def encode_tables(
    samples: dict[Any, list[int]],
    sample_types: tuple[tuple[str, str], ...],
    period_type: tuple[str, str],
    system_names: dict[Any, str],
    is_own_file: Callable[[str], bool] | None,
    mapping: str,
    /,
) -> bytes:
    """A faster ``delivery.pprof.encode_tables``. It needs no :func:`open`."""

def wake_futex(word: memoryview, /) -> None:
    """Set a word of shared memory, and wake the thread of any process that sleeps on it. It needs no :func:`open`."""

def count_threads() -> int:
    """Return the number of the extension's own threads."""

def register_thread() -> bool:
    """Start the calling thread's timer and record its CPU time when it ends. Return whether this process records."""

def name_thread(thread: int, name: str, /) -> None:
    """Log the name of a thread."""

def log_imports(sample: bytes, /) -> None:
    """Log the serialized result of ``imports.import_sample``."""

def begin_call(pairs: LabelPairs, /) -> Call:
    """See ``Recorder.begin_call``."""

def count_query(
    start_ns: int, operation: Operation = None, suspended: FrameType | None = None, outcome: str | None = None, /
) -> None:
    """See ``Recorder.count_query``."""

def call_site() -> int:
    """See ``Recorder.call_site``."""

def capture_link() -> bytes | None:
    """See ``Recorder.capture_link``."""

def run_linked(link: object, function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
    """See ``Recorder.run_linked``."""

def begin_run(outlasts_calls: bool, /) -> None:
    """Follow the calling thread's critical path outside calls: until the first call, unless it ``outlasts_calls``."""

def is_in_run() -> bool:
    """See ``Recorder.is_in_run``."""

def observe_wakeups(method: Callable[..., Any], name: str, /) -> Callable[..., Any]:
    """Return a stand-in for a loop's method. Raises OSError.

    ``name`` is asyncio's ``call_soon`` or ``call_soon_threadsafe``, or Trio's ``reschedule``, ``task_exited`` or
    ``_attempt_delivery_of_any_pending_cancel``.
    """

def join_context(context: Context, /) -> None:
    """Continue the caller's path in the finished task that had this context."""

def capture_greenlet_link() -> object:
    """See ``GreenletWatcher.capture_greenlet_link``."""

def note_main_greenlet(context: Context, /) -> None:
    """Note that the calling thread switches greenlets. Only the one with this context continues the thread's path."""

def describe_application(standard_library: bytes, packages: bytes, /) -> None:
    """Set the folder of Python's modules, and the installed packages that are the application, as ``/shop/api/``."""

def wake_loop_thread() -> None:
    """Note that the running callback stops its loop, so that the thread's path continues that of the callback."""

def end_loop(has_returned: bool, /) -> None:
    """Note that the thread's loop has ended. After a return without ``stop``, its last task has the path."""

def join_worker(thread: int, since_ns: int, /) -> int:
    """Continue the caller's path in the last job of a pool's thread, if that ended after the monotonic ``since_ns``.

    Return when it ended, or else ``since_ns``.
    """

def link_stacks(is_linked: bool, /) -> None:
    """Set whether the stacks of the greenlet that the calling function switches to continue in its callers.

    The greenlet must share the current context.
    """

def begin_task_wait() -> object:
    """Note that this thread, whenever it is in the current context, only waits for the tasks of the running call.

    Those tasks then get the call's wall time, below the current stack. Pass the result to :func:`end_task_wait`.
    """

def end_task_wait(outer: object, /) -> None:
    """Restore the thread's state from before :func:`begin_task_wait`."""

def watch_loop(
    loop: object, is_running: Callable[[], bool] | None, tasks: set[Any] | None, period_ns: int, is_in_callback: bool, /
) -> None:
    """Poll the calling thread's event loop for long callbacks. The caller keeps the objects alive meanwhile.

    ``tasks`` are sampled like those of asyncio.
    """

def unwatch_loop(thread: int, /) -> None:
    """Stop polling a thread."""

def watch_tasks(
    period_ns: int, compiled_task: type | None, python_task: type | None, tasks: set[Any] | None, greenlets: set[Any], /
) -> None:
    """Sample the suspended tasks of watched loops, and greenlets. The sets contain weak references."""

def hook_task_names(task_type: type, on_rename: Callable[[Any], None], /) -> bool:
    """Call ``on_rename`` with a task after its ``set_name``; return whether that works."""

def ignore_sigterm() -> None:
    """Ignore SIGTERM, because the process is about to exit."""

def hook_fatal_signals() -> None:
    """Log the stack of a thread that crashes, unless the program has a handler that may recover."""

def hook_exit() -> bool:
    """Prepare :func:`send_exit_status`; return whether the C library passes the status to exit handlers."""

def hook_kills(kill: object, killpg: object, on_kill: Callable[[int], None], /) -> None:
    """Call ``on_kill`` before these built-in functions send SIGKILL, with the pid or the negated process group."""

def hook_sys_exit(sys_exit: object, callback: Callable[[object], None], /) -> None:
    """Pass the argument of this built-in function to ``callback`` before it raises."""

def send_exit_status(connection: int, timeout_ms: int, /) -> None:
    """When the process exits, send the trailer with its status and wait for a response. Takes over the descriptor."""

def yield_signal(number: int, /) -> None:
    """Move the timers to another signal if they use this one."""

def note_python_handler(number: int, /) -> None:
    """Let the signal interrupt a sample from now on, if its handler in C is the interpreter's."""

def follow_signal_mask() -> None:
    """Relay the calling thread's timer if the thread blocks its signal, and otherwise stop relaying it."""

def hook_locks(lock: type, rlock: type, ignored_globals: tuple[dict[str, Any], dict[str, Any]], /) -> bool:
    """Time these lock types, except for calls from the given module namespaces; return whether that works."""

def observe_queries(
    owner: type,
    method: str,
    observer: Callable[[object, object, int, int, BaseException | None], None],
    timing: object,
    /,
) -> bool:
    """After each call of a C method, pass its object, first argument, duration, weight and exception to ``observer``.

    Calls are not observed while the context variable ``timing`` has the ``Timing`` of a query. Of the methods
    whose names begin with ``fetch``, only calls that use a millisecond of CPU time are.
    """

def hook_allocators() -> bool:
    """Sample Python's allocators; return whether that works."""

def disable_free_lists() -> bool:
    """Make CPython allocate each dict, list, tuple and number, instead of reusing one; return whether it does."""

def hook_c_allocator() -> None:
    """Sample ``malloc`` and its relatives in all libraries, after :func:`hook_allocators`. Raises OSError."""

def hook_numpy(api_capsule: object, /) -> bool:
    """Sample NumPy's default allocator; return whether that works."""

def on_collection(phase: str, details: dict[str, int], /) -> None:
    """The callback for ``gc.callbacks``."""

def on_raise(code: object, offset: int, exception: BaseException, /) -> None:
    """The callback for the event ``RAISE`` of ``sys.monitoring``."""
