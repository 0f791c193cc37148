"""A pool of threads that neither delays the exit of its process nor keeps threads that it no longer needs.

Python joins the threads of a ``ThreadPoolExecutor`` at exit, so one function that hangs would block a shutdown.
"""

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from queue import Empty, SimpleQueue

#: Must not raise. It may return a function, which is called once the thread is available for another task.
type Task = Callable[[], Callable[[], None] | None]


class ThreadPool:
    """At most ``size`` daemon threads, started on demand. Tasks start in order of arrival.

    The most recently idle thread is reused first, because its caches are warm and it may hold connections. Surplus
    threads therefore stay idle after a burst, and exit after ``idle_seconds``, unless that is None.
    """

    def __init__(self, size: int, name: str, idle_seconds: float | None = 30.0) -> None:
        self._size = size
        self._name = name
        self._idle_seconds = idle_seconds
        self._lock = threading.Lock()
        self._threads = 0
        self._idle: list[SimpleQueue[Task]] = []  #: the inbox of each idle thread
        self._backlog: deque[Task] = deque()

    def start(self, task: Task) -> None:
        """Run ``task`` on a thread of the pool, without the cost of a future."""
        with self._lock:
            if self._idle:
                self._idle.pop().put(task)
                return
            self._backlog.append(task)
            if self._threads == self._size:
                return
            self._threads += 1
        try:
            threading.Thread(target=self._work, name=self._name, daemon=True).start()
        except RuntimeError:  # the system is out of threads or memory, so the task waits for an existing thread
            with self._lock:
                self._threads -= 1

    def submit(self, work: Callable[[], object]) -> Future[None]:
        """Run ``work``, which may raise. When the future is done, the thread already counts as idle."""
        done: Future[None] = Future()

        def task() -> Callable[[], None]:
            try:
                work()
            except Exception as error:
                return partial(done.set_exception, error)
            return partial(done.set_result, None)

        self.start(task)
        return done

    def _work(self) -> None:
        inbox: SimpleQueue[Task] = SimpleQueue()
        self._become_available(inbox)
        while (task := self._next_task(inbox)) is not None:
            report = task()
            self._become_available(inbox)
            if report is not None:
                report()
            del task, report  # they refer to a request or an error, which an idle thread must not keep alive

    def _become_available(self, inbox: SimpleQueue[Task]) -> None:
        with self._lock:
            if self._backlog:
                inbox.put(self._backlog.popleft())
            else:
                self._idle.append(inbox)

    def _next_task(self, inbox: SimpleQueue[Task]) -> Task | None:
        """Wait for a task; returns None when the thread is to exit."""
        try:
            return inbox.get(timeout=self._idle_seconds)
        except Empty:
            with self._lock:
                if not inbox.empty():
                    return inbox.get()
                self._idle.remove(inbox)
                self._threads -= 1
                return None
