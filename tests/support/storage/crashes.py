"""Simulates a crash between two file system calls."""

from __future__ import annotations

from tests.support.storage.faulty_files import FaultyFiles


class Crash(BaseException):
    """A simulated crash. No handler may catch it."""


class CrashingFiles(FaultyFiles):
    """Crashes after a given number of mutating calls, before making the next call."""

    def __init__(self, calls: int) -> None:
        super().__init__()
        self._left = calls

    def _enter(self, method: str) -> None:
        if method != "open":
            if not self._left:
                raise Crash
            self._left -= 1
        super()._enter(method)
