"""Writes metric samples to a quorum of ingesters, and counts how many were accepted."""

from collections.abc import Sequence
from typing import Any, Final

import numpy as np

from ingest.distributor.batcher import Batcher, PushWait, Write
from ingest.distributor.metric_placement import place
from ingest.distributor.metric_series_cache import NumberedSamples, TenantMetricCache
from ingest.distributor.ports import NoReplicaSet, Placement, ReplicaSet
from ingest.profiles.reasons import Reason, Rejection
from ingest.storage.metrics.record import encode_samples
from ingest.storage.metrics.samples import Samples
from ring.core.quorum import QuorumOutcome

#: How many timestamps are probed per round trip when searching for the oldest accepted timestamp.
_PROBES: Final = 16


class SampleWriter:
    """Writes samples. Thread-safe."""

    def __init__(self, placement: Placement, batcher: Batcher, deadline_seconds: float) -> None:
        self._placement = placement
        self._batcher = batcher
        self._deadline_seconds = deadline_seconds

    def write(
        self, tenant: str, parts: Sequence[NumberedSamples[Any]], known: TenantMetricCache
    ) -> list[int] | Rejection:
        """Write the samples, and return the number of samples that a quorum stored for each entry of ``parts``.

        A count can be lower than the number of samples sent, because ingesters reject samples that are too old. If the
        write fails, a retryable rejection is returned instead.
        """
        owners: list[int] = []
        records: list[tuple[ReplicaSet, Samples[Any]]] = []
        for number, part in enumerate(parts):
            if len(part):
                samples = Samples(known.identities(part.numbers), part.offsets, part.times_ms, part.values)
                placed = place(self._placement, tenant, samples, known.tokens(part.numbers))
                if isinstance(placed, NoReplicaSet):
                    return Rejection(Reason.INGESTER_UNAVAILABLE, placed.message)
                owners += [number] * len(placed)
                records += placed.items()
        are_whole = self._send_records(tenant, records)
        if isinstance(are_whole, Rejection):
            return are_whole
        counts = [0] * len(parts)
        for number, (target, samples), is_whole in zip(owners, records, are_whole, strict=True):
            taken = len(samples) if is_whole else self._count_stored(tenant, target, samples)
            if isinstance(taken, Rejection):
                return taken
            counts[number] += taken
        return counts

    def _count_stored(self, tenant: str, target: ReplicaSet, samples: Samples[Any]) -> int | Rejection:
        """Return the number of samples that a quorum stored, for a record in which some samples were too old.

        Ingesters accept all samples after a cut-off time, but do not report that time. This method finds the cut-off by
        resending single samples, which is idempotent. The cut-off only moves forward, so a rejected sample is never
        counted as stored.
        """
        timestamps, places = np.unique(samples.times_ms, return_index=True)
        # timestamps before index low are rejected; timestamps from index high are accepted
        low, high = 1, len(timestamps)
        while low < high:
            tried = np.unique(np.linspace(low, high - 1, _PROBES).astype(np.int64))
            probes = [samples.where(np.arange(len(samples)) == position) for position in places[tried].tolist()]
            are_taken = self._send_records(tenant, [(target, probe) for probe in probes])
            if isinstance(are_taken, Rejection):
                return are_taken
            low = int(tried[~np.array(are_taken)].max(initial=low - 1)) + 1
            high = int(tried[tried >= low].min(initial=high))
        return int((samples.times_ms >= timestamps[low]).sum()) if low < len(timestamps) else 0

    def _send_records(self, tenant: str, records: Sequence[tuple[ReplicaSet, Samples[Any]]]) -> list[bool] | Rejection:
        """Send the records and wait until each has a quorum.

        Returns one flag per record, which is false if some of its samples were too old. Returns a rejection if the
        write fails.
        """
        if not records:
            return []
        wait = PushWait(len(records))
        writes = [Write(encode_samples(tenant, samples), target, wait) for target, samples in records]
        if not self._batcher.submit(writes):
            return Rejection(Reason.INGESTER_UNAVAILABLE, "The ingesters' backlog is too large; nothing was stored.")
        self._batcher.wait(wait, self._deadline_seconds)
        verdicts = [write.verdict for write in writes]
        if QuorumOutcome.FAILED_SERVER in verdicts:
            return Rejection(Reason.INGESTER_UNAVAILABLE, "A quorum of ingesters could not store the samples.")
        if QuorumOutcome.PENDING in verdicts:
            return Rejection(Reason.DEADLINE, "A quorum of ingesters did not confirm the samples in time.")
        return [verdict is QuorumOutcome.OK for verdict in verdicts]
