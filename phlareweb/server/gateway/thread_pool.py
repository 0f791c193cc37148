"""The request threads of a web process."""

import threading
from collections import deque
from collections.abc import Callable, Generator
from queue import Empty, SimpleQueue

Task = Callable[[], None]


class ThreadPool:
    """A pool of at most ``size`` threads, started on demand. ``await pool`` moves a request's coroutine to a pool
    thread.

    Tasks start in order of arrival, and must not raise. The most recently idle thread is reused first, because its
    caches are warm. Surplus threads therefore stay idle after a burst, and exit after ``idle_seconds``.
    """

    def __init__(self, size: int, name: str, idle_seconds: float = 30.0) -> None:
        self._size = size
        self._name = name
        self._idle_seconds = idle_seconds
        self._lock = threading.Lock()
        self._threads = 0
        self._idle: list[SimpleQueue[Task]] = []  #: the inbox of each idle thread
        self._backlog: deque[Task] = deque()

    def __await__(self) -> Generator[ThreadPool]:
        yield self

    def add_done_callback(self, task: Task, context: object = None) -> None:
        """Run ``task`` on a thread of the pool.

        This method has the same name as in ``Future``, which allows a coroutine to await the pool.
        """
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

    def _work(self) -> None:
        inbox: SimpleQueue[Task] = SimpleQueue()
        while (task := self._next_task(inbox)) is not None:
            task()
            del task  # the task refers to the request, which an idle thread must not keep alive

    def _next_task(self, inbox: SimpleQueue[Task]) -> Task | None:
        """Wait for a task; returns None when the thread is to exit."""
        with self._lock:
            if self._backlog:
                return self._backlog.popleft()
            self._idle.append(inbox)
        try:
            return inbox.get(timeout=self._idle_seconds)
        except Empty:
            with self._lock:
                if not inbox.empty():
                    return inbox.get()
                self._idle.remove(inbox)
                self._threads -= 1
                return None
