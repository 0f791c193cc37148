"""An executor for code under test whose threads would not see the test's database transaction."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Executor, Future


class InlineExecutor(Executor):
    """Runs each function at once, on the calling thread."""

    def submit(self, function: Callable[..., object], /, *arguments: object) -> Future:
        future = Future()
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)
        return future
