"""Answers that a block keeps beside its symbols and rows."""

from __future__ import annotations

import threading
from collections import OrderedDict

#: About what an answer takes besides its bytes.
_ENTRY_BYTES = 200


class BlockResultCache:
    """Encoded answers by question, up to ``max_bytes``: the least recently used go first. Thread-safe."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._answers: OrderedDict[bytes, bytes] = OrderedDict()
        self._lock = threading.Lock()
        self.memory_bytes = 0

    def get(self, question: bytes) -> bytes | None:
        """Return the answer if it is kept."""
        with self._lock:
            if question in self._answers:
                self._answers.move_to_end(question)
            return self._answers.get(question)

    def put(self, question: bytes, answer: bytes) -> None:
        """Keep an answer; one that is too large by itself is not kept."""
        size_bytes = len(answer) + _ENTRY_BYTES
        with self._lock:
            if question in self._answers or size_bytes > self._max_bytes:
                return
            self._answers[question] = answer
            self.memory_bytes += size_bytes
            while self.memory_bytes > self._max_bytes:
                _, gone = self._answers.popitem(last=False)
                self.memory_bytes -= len(gone) + _ENTRY_BYTES

    def clear(self) -> None:
        """Forget all of them."""
        with self._lock:
            self._answers.clear()
            self.memory_bytes = 0
