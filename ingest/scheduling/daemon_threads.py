"""A thread pool that does not delay the exit of its process."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue


class DaemonThreads:
    """Starts each function at once, on an idle thread or a new one. With ``max_threads`` busy, functions wait.

    Python joins the threads of a ``ThreadPoolExecutor`` at exit, so one function that hangs would block a shutdown.
    Threads are reused because they hold connections.
    """

    def __init__(self, name: str, max_threads: int) -> None:
        self._name, self._max_threads = name, max_threads
        self._queue: SimpleQueue[tuple[Callable[[], object], Future[None]]] = SimpleQueue()
        self._lock = threading.Lock()
        self._threads = self._unfinished = 0

    def submit(self, work: Callable[[], object]) -> Future[None]:
        """Run ``work``. When the future is done, the thread already counts as idle."""
        done: Future[None] = Future()
        with self._lock:
            self._unfinished += 1
            if self._threads < min(self._unfinished, self._max_threads):
                threading.Thread(target=self._serve, name=f"{self._name}-{self._threads}", daemon=True).start()
                self._threads += 1
        self._queue.put((work, done))
        return done

    def _serve(self) -> None:
        while True:
            self._run(*self._queue.get())

    def _run(self, work: Callable[[], object], done: Future[None]) -> None:
        failure = None
        try:
            work()
        except Exception as error:
            failure = error
        with self._lock:
            self._unfinished -= 1
        if failure is None:
            done.set_result(None)
        else:
            done.set_exception(failure)
