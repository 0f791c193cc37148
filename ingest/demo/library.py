"""The recorded profiles that the demo pushes. Their origin is described in ingest/demo/README.md."""

import gzip
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from phlareweb.common.proto import profile_pb2

RECORDINGS_DIR = Path(__file__).parent / "recordings"


class Leak(NamedTuple):
    """Simulated memory that a function holds in addition to what was recorded."""

    function: str
    size_bytes: int


@dataclass(frozen=True)
class DemoRecording:
    """A pprof profile of a real program, with its metadata from ``index.json``."""

    name: str
    kind: str  #: recordings of the same kind differ only in the program's load
    file: str
    language: str
    profiler: str
    service: str
    labels: Mapping[str, str]  #: including ``__name__``
    sample_labels: tuple[str, ...]  #: the per-sample labels, as ``name=value``
    samples: int
    sample_types: tuple[str, ...]  #: ``type/unit``
    totals: tuple[int, ...]  #: sum of the values per sample type
    sent_with: str = ""  #: the name of the CPU profile from the same upload, if this profile accompanies one
    directory: Path = field(default=RECORDINGS_DIR)

    @property
    def load(self) -> int:
        """A measure of the program's load, used to rank recordings of the same kind.

        The value is the total of the last sample type, which is pprof's default type.
        """
        return self.totals[-1]

    def raw(self) -> bytes:
        """Return the gzipped contents of the file."""
        return (self.directory / self.file).read_bytes()

    def restamped(self, time_ns: int, leak: Leak | None = None) -> bytes:
        """Return the uncompressed profile with its timestamp set to ``time_ns``, and with a heap's ``leak`` added."""
        copy = profile_pb2.Profile()
        copy.CopyFrom(self._message)
        copy.time_nanos = time_ns
        if leak is not None:
            _add_leak(copy, leak)
        return copy.SerializeToString()

    @cached_property
    def _message(self) -> profile_pb2.Profile:
        return profile_pb2.Profile.FromString(gzip.decompress(self.raw()))


def load_recordings(directory: Path = RECORDINGS_DIR) -> tuple[DemoRecording, ...]:
    """Return all recordings in the order of the index."""
    described = json.loads((directory / "index.json").read_text())
    return tuple(
        DemoRecording(**{name: _frozen(value) for name, value in description.items()}, directory=directory)
        for description in described
    )


def _add_leak(heap: profile_pb2.Profile, leak: Leak) -> None:
    """Scale the samples that end in the leaking function. The last sample type must be the bytes in use."""
    functions = {function.id for function in heap.function if heap.string_table[function.name] == leak.function}
    locations = {location.id for location in heap.location if location.line[0].function_id in functions}
    samples = [sample for sample in heap.sample if sample.location_id[0] in locations]
    factor = 1 + leak.size_bytes / sum(sample.value[-1] for sample in samples)
    for sample in samples:
        sample.value[:] = [round(factor * value) for value in sample.value]


def _frozen(value: Any) -> Any:
    return tuple(value) if isinstance(value, list) else value
