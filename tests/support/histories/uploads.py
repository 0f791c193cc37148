"""Stores simulated uploads in a real head, without the detour through pprof."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence

import numpy as np

from ingest.profiles.record.record import PushRecord
from ingest.profiles.stacks.columns import ProfileGroup, SampleType
from ingest.storage.head.head import Head
from tests.support.histories.world import STEP, Upload
from tests.support.profiles.stack_model import Location, build_profile, node_path
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT, MemorySources

#: The start of every history: 04:00 UTC.
ORIGIN_MS = NOW_MS - 4 * HOUR_MS


class UploadStore:
    """Building symbols is the expensive part, so all pushes share those of the whole history."""

    def __init__(self, uploads: Iterable[Upload]) -> None:
        stacks = sorted({stack for upload in uploads for values in upload.values() for stack in values})
        paths = {stack: tuple(Location((frame,)) for frame in stack) for stack in stacks}
        self._symbols = build_profile([(path, 1) for path in paths.values()]).symbols
        nodes = {node_path(self._symbols, node): node for node in range(self._symbols.node_count)}
        self._nodes = {stack: nodes[path] for stack, path in paths.items()}
        self._head, self._count = Head("head", TENANT, "a", 0), 0
        self.querier = MemorySources({"a": self._head}).querier()

    def add(self, uploads: Sequence[Upload]) -> None:
        groups, no_spans, no_traces = [], np.zeros(0, np.uint64), np.zeros((0, 2), np.uint64)
        for upload in uploads:
            for (kind, at, labels), by_stack in upload.items():
                nodes, values = zip(
                    *sorted((self._nodes[stack], value) for stack, value in by_stack.items()), strict=True
                )
                self._count += 1
                groups.append(
                    ProfileGroup(
                        labels=tuple(sorted((("__name__", kind.name), *labels))),
                        profile_id=hashlib.blake2b(self._count.to_bytes(8), digest_size=16).digest(),
                        time_ns=(ORIGIN_MS + 1000 * at) * 10**6,
                        duration_ns=STEP * 10**9,
                        period=100,
                        sample_types=(SampleType(kind.sample_type, kind.sample_unit),),
                        period_type=SampleType(kind.period_type, kind.period_unit),
                        sample_node=np.array(nodes, np.uint32),
                        sample_values=np.array([values], np.int64),
                        sample_span=no_spans,
                        sample_trace=no_traces,
                    )
                )
        if groups:
            self._head.append(PushRecord(TENANT, 0, self._symbols, tuple(groups)))
