"""The profiles that fill servers for a comparison: real recordings, as if from 200 pods of eight services.

A profile is a random selection from all eight recordings of a program, which cover 48 to 80 s. Profiles vary, because
identical ones would compress and cache better than real ones.
"""

from __future__ import annotations

import gzip
from collections.abc import Callable, Hashable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from ingest.demo.library import load_recordings
from phlareweb.common.proto import profile_pb2
from tests.bench.load import packed, request

CPU_TYPE = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
#: The kind of recording that each service sends. Go and Python samples have a ``route`` label.
SERVICES = {
    "catalog": "go_cpu",
    "billing": "java_cpu",
    "checkout": "python_cpu_1.5.0",
    "cache": "go_heap",
    "search": "go_cpu",
    "invoices": "java_cpu",
    "cart": "python_cpu_1.4.0",
    "storefront": "node_wall",
}
PODS = 25
_VARIANTS = 40
#: The probability that a profile has a given sample of the recordings, and the largest factor for its values.
_SHARE, _MAX_FACTOR = 0.7, 5


class Push(NamedTuple):
    """A push request, and what it adds to the results of queries."""

    request: bytes
    labels: dict[str, str]
    time_ms: int
    cpu_ns: int


def pushes(profiles: int, start_ms: int, length_ms: int, files: Sequence[Path] = ()) -> Iterator[Push]:
    """Yield ``profiles`` pushes in time order. The same arguments give the same pushes.

    ``files`` are pprof files, which the services send in place of the recordings, in the order of ``SERVICES``.
    """
    recordings = load_recordings()
    random = np.random.default_rng(0)
    senders = []
    for number, (service, kind) in enumerate(SERVICES.items()):
        own = [recording for recording in recordings if recording.kind == kind]
        if files:
            whole = _combined([files[number % len(files)].read_bytes()])
            name = "memory" if "inuse_space" in whole.string_table else "process_cpu"
        else:
            whole, name = _combined([recording.raw() for recording in own]), own[0].labels["__name__"]
        senders.append((service, name, list(_variants(whole, name, random))))
    for number in range(profiles):
        service, name, variants = senders[number % len(senders)]
        stamped, cpu_ns = variants[random.integers(_VARIANTS)]
        labels = _labels(name, service, number // len(senders) % PODS)
        time_ms = start_ms + number * length_ms // profiles
        yield Push(request(labels, stamped(time_ms * 10**6)), dict(labels), time_ms, cpu_ns)


def pod_name(service: str, pod: int) -> str:
    """Return the value of the label ``pod``."""
    return f"{service}-{pod:03d}"


def _labels(name: str, service: str, pod: int) -> list[tuple[str, str]]:
    return [
        *([("__delta__", "false")] if name == "memory" else []),  # the allocations are deltas already
        ("__name__", name),
        ("namespace", "shop"),
        ("pod", pod_name(service, pod)),
        ("region", "eu" if pod % 2 else "us"),
        ("service_name", service),
    ]


def _variants(
    whole: profile_pb2.Profile, name: str, random: np.random.Generator
) -> Iterator[tuple[Callable[[int], bytes], int]]:
    """Yield functions that each build one variant of the profile for a given timestamp, with its CPU time."""
    *types, period = (
        f"{whole.string_table[kind.type]}:{whole.string_table[kind.unit]}"
        for kind in (*whole.sample_type, whole.period_type)
    )
    cpu_columns = [column for column, kind in enumerate(types) if f"{name}:{kind}:{period}" == CPU_TYPE]
    for _ in range(_VARIANTS):
        variant = profile_pb2.Profile()
        variant.CopyFrom(whole)
        del variant.sample[:]
        factors = random.integers(1, _MAX_FACTOR + 1, len(whole.sample)) * (random.random(len(whole.sample)) < _SHARE)
        for sample, factor in zip(whole.sample, factors.tolist(), strict=True):
            if factor:
                variant.sample.append(sample)
                variant.sample[-1].value[:] = [value * factor for value in sample.value]
        cpu_ns = sum(sample.value[column] for column in cpu_columns for sample in variant.sample)
        yield packed(variant.SerializeToString()), cpu_ns


def _combined(recordings: Sequence[bytes]) -> profile_pb2.Profile:
    """Return one profile, without a timestamp, that has the samples of all recordings and each symbol once."""
    whole = profile_pb2.Profile()
    strings = {"": 0}
    ids: dict[Hashable, int] = {}

    def interned(table: Any, row: Any) -> int:
        row.id = 0
        key = type(row), row.SerializeToString()
        if key not in ids:
            ids[key] = row.id = len(table) + 1
            table.append(row)
        return ids[key]

    for recording in recordings:
        is_gzipped = recording.startswith(b"\x1f\x8b")
        part = profile_pb2.Profile.FromString(gzip.decompress(recording) if is_gzipped else recording)
        string = [strings.setdefault(text, len(strings)) for text in part.string_table]
        _renumber([*part.sample_type, part.period_type], string, "type", "unit")
        _renumber(part.mapping, string, "filename", "build_id")
        _renumber(part.function, string, "name", "system_name", "filename")
        mapping = {0: 0} | {one.id: interned(whole.mapping, one) for one in part.mapping}
        function = {one.id: interned(whole.function, one) for one in part.function}
        _renumber(part.location, mapping, "mapping_id")
        _renumber([line for one in part.location for line in one.line], function, "function_id")
        location = {one.id: interned(whole.location, one) for one in part.location}
        for sample in part.sample:
            sample.location_id[:] = [location[one] for one in sample.location_id]
            _renumber(sample.label, string, "key", "str", "num_unit")
        whole.sample.extend(part.sample)
        whole.duration_nanos += part.duration_nanos
    whole.sample_type.extend(part.sample_type)
    whole.period_type.CopyFrom(part.period_type)
    whole.period = part.period
    whole.string_table.extend(strings)
    return whole


def _renumber(rows: Sequence[Any], numbers: Sequence[int] | dict[int, int], *fields: str) -> None:
    for row in rows:
        for field in fields:
            setattr(row, field, numbers[getattr(row, field)])
