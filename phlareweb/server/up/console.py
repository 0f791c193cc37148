"""Multiplexes the output of all processes onto one terminal, prefixing each line with its process name."""

import os
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from phlareweb.server.up.log_dedup import LogDeduplicator

#: Longer lines are split, which bounds the buffer for a process that writes no newlines.
MAX_LINE_BYTES = 64 * 1024
#: ANSI colours that are assigned to processes in rotation. Red is reserved for errors.
_COLOURS = (36, 32, 35, 34, 33, 96, 92, 95, 94, 93)
_SUPERVISOR_COLOUR = 1
#: Redis warns that it may fail to fork. The embedded one never does, because it neither saves nor replicates.
_IRRELEVANT = b"WARNING Memory overcommit must be enabled"


@dataclass(slots=True)
class Console:
    """Writes prefixed lines through ``write``, which must not do partial writes."""

    write: Callable[[bytes], object]
    names: Iterable[str]
    use_colour: bool
    clock: Callable[[], float]  #: monotonic seconds
    _repeats: LogDeduplicator = field(default_factory=LogDeduplicator)
    _width: int = field(init=False)
    _prefixes: dict[str, bytes] = field(init=False)
    _rests: dict[str, bytes] = field(default_factory=dict)

    def __post_init__(self) -> None:
        names = list(self.names)
        self._width = max((len(name) for name in names), default=0)
        self._prefixes = {name: self._prefix(name, _COLOURS[i % len(_COLOURS)]) for i, name in enumerate(names)}

    def say(self, text: str) -> None:
        """Write a message from the supervisor itself."""
        prefix = self._prefix("up", _SUPERVISOR_COLOUR)
        self.write(b"".join(prefix + line + b"\n" for line in os.fsencode(text).split(b"\n")))

    def output(self, name: str, data: bytes) -> None:
        """Write the complete lines in a process's output, and buffer the rest. Empty ``data`` flushes the buffer.

        Empty lines are dropped. Repeated warnings are suppressed and summarized periodically.
        """
        if not data:
            data = b"\n" if self._rests.get(name) else b""
        *lines, rest = (self._rests.get(name, b"") + data).split(b"\n")
        if len(rest) >= MAX_LINE_BYTES:
            lines.append(rest)
            rest = b""
        self._rests[name] = rest
        lines = [line.rstrip(b"\r") for line in lines if _IRRELEVANT not in line]
        prefix, now = self._prefixes[name], self.clock()
        if text := b"".join(prefix + line + b"\n" for line in lines if line and self._repeats.is_new(line, now)):
            self.write(text)
        for summary in self._repeats.summaries(now):
            self.say(summary)

    def _prefix(self, name: str, colour: int) -> bytes:
        label = f"{name:<{self._width}} | "
        return (f"\x1b[{colour}m{label}\x1b[0m" if self.use_colour else label).encode()
