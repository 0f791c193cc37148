"""The profile of a whole ``phlare run``, for saved files."""

from __future__ import annotations

import os
import re
import time
from contextlib import suppress
from pathlib import Path

from phlareweb.agent.delivery.accumulator import ProfileAccumulator, add_samples
from phlareweb.agent.delivery.pprof import encode_pprof
from phlareweb.agent.delivery.profiles import (
    SPAN_ID,
    ProcessProfile,
    ProfileSchema,
    Samples,
    unix_offset_ns,
    without_span,
)
from phlareweb.agent.delivery.resident_memory import RESIDENT
from phlareweb.host.output_files import write_output
from phlareweb.host.user_folders import user_cache_folder

#: Distinct samples per saved profile, which bounds the uploader's memory and the file, however long the program runs.
MAX_SAMPLES = 20_000
#: The cache folder retains the newest files only.
MAX_CACHED_FILES = 20
_SUFFIX = ".pb.gz"
_CPU, _WALL, _MEMORY = "process_cpu", "wall", "memory"
CPU_TIME_SCHEMA = ProfileSchema(_CPU, (("cpu", "nanoseconds"),), ("cpu", "nanoseconds"))
_EMPTY = ProcessProfile(CPU_TIME_SCHEMA, 0, 0, {})


class RunProfile:
    """The time and memory profiles of all processes of a run."""

    def __init__(self) -> None:
        self._sums: dict[ProfileSchema, ProfileAccumulator] = {}
        self._snapshots: dict[tuple[str, ProfileSchema], ProcessProfile] = {}  #: the latest heap, by process number

    def add(self, process: str, profile: ProcessProfile) -> None:
        """Add a profile of the process with the number ``process``."""
        schema = profile.schema._replace(period=0)
        if schema == RESIDENT:
            return
        if schema.name == _MEMORY and schema.is_gauge:
            self._snapshots[process, schema] = profile
        elif schema.name in (_CPU, _MEMORY) or (schema.name == _WALL and not self._has(_CPU)):
            self._sums.setdefault(schema, ProfileAccumulator(profile.schema, MAX_SAMPLES)).add(_without_spans(profile))

    def time_profile(self) -> ProcessProfile:
        """Return the CPU profile, or the wall-time profile if only wall time was sampled."""
        name = _CPU if self._has(_CPU) else _WALL
        return next((merged.profile for schema, merged in self._sums.items() if schema.name == name), _EMPTY)

    def save(self, path: Path) -> list[Path]:
        """Write the time profile to ``path`` as pprof. A memory profile, if any, goes to a second file.
        Raises OSError.
        """
        files = {path: self.time_profile()}
        if (memory := self._memory_profile()) is not None:
            suffix = _SUFFIX if path.name.endswith(_SUFFIX) else path.suffix
            files[path.with_name(f"{path.name.removesuffix(suffix)}.memory{suffix}")] = memory
        for target, profile in files.items():
            write_output(
                target, encode_pprof(profile.shifted(unix_offset_ns()) if profile.end_ns else profile), "pprof"
            )
        return list(files)

    def _has(self, name: str) -> bool:
        return any(schema.name == name for schema in self._sums)

    def _memory_profile(self) -> ProcessProfile | None:
        """Return one profile that combines all allocations with the last in-use snapshot of each process."""
        parts = [merged.profile for schema, merged in self._sums.items() if schema.name == _MEMORY]
        parts += self._snapshots.values()
        if not parts:
            return None
        types = tuple(dict.fromkeys(pair for part in parts for pair in part.schema.sample_types))
        merged = ProfileAccumulator(parts[0].schema._replace(sample_types=types, is_gauge=False), MAX_SAMPLES)
        for part in parts:
            columns = {pair: index for index, pair in enumerate(part.schema.sample_types)}
            samples = {
                key: [values[columns[pair]] if pair in columns else 0 for pair in types]
                for key, values in part.samples.items()
            }
            merged.add(part._replace(samples=samples))
        return merged.profile


def _without_spans(profile: ProcessProfile) -> ProcessProfile:
    """Merge the samples that differ only in their span id, so that span ids do not use up the ``MAX_SAMPLES`` limit."""
    if not any(name == SPAN_ID for _, labels in profile.samples for name, _ in labels):
        return profile
    merged: Samples = {}
    for (stack, labels), values in profile.samples.items():
        add_samples(merged, {(stack, without_span(labels)): values})
    return profile._replace(samples=merged)


def cache_path(service: str, start_ns: int) -> Path:
    """Return the path at which a run's profile is saved if no server will get it."""
    name = re.sub(r"[^\w-]+", "_", service, flags=re.ASCII)[:64]
    started = time.strftime("%Y%m%d-%H%M%S", time.localtime(start_ns // 1_000_000_000))
    return user_cache_folder() / "profiles" / f"{name}-{started}-{os.getpid()}{_SUFFIX}"


def prune_cache(folder: Path) -> None:
    """Delete all but the newest ``MAX_CACHED_FILES`` profiles."""
    with suppress(FileNotFoundError):  # another run is pruning
        for path in sorted(folder.glob(f"*{_SUFFIX}"), key=os.path.getmtime)[:-MAX_CACHED_FILES]:
            path.unlink()
