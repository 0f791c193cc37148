"""Merges profiles of one schema in bounded memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from operator import add

from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile, ProfileSchema, Samples, Stack, without_span
from phlareweb.agent.delivery.truncation import StackDetail, reduced, shortened


class ProfileAccumulator:
    """Accumulates profiles by summing them or, for a gauge, by retaining the latest snapshot.

    The result has at most ``max_samples`` distinct samples.
    """

    def __init__(self, schema: ProfileSchema, max_samples: int) -> None:
        self._max_samples = max_samples
        self.profile = ProcessProfile(schema, 0, 0, {})

    def add(self, profile: ProcessProfile) -> None:
        """Merge ``profile`` into the total. The argument is not modified, and no reference to it is stored."""
        schema, start_ns, end_ns, samples = self.profile
        if schema.is_gauge and profile.end_ns < end_ns:
            return
        if schema.is_gauge or not end_ns:
            start_ns, samples = profile.start_ns, {}
        add_samples(samples, profile.samples)
        if len(samples) > self._max_samples:
            samples = truncate(samples, self._max_samples // 2)
        self.profile = ProcessProfile(schema, min(start_ns, profile.start_ns), max(end_ns, profile.end_ns), samples)


def aligned(series: Sequence[tuple[LabelPairs, ProcessProfile]]) -> list[tuple[LabelPairs, ProcessProfile]]:
    """Extend profiles that have the same labels to one common time range. Gauge profiles are left unchanged.

    The common range covers all the original ranges. These can differ, because each second a process sends only the
    profile types that have samples. The server divides CPU time and queries by the call count of the same time step, so
    these profiles must fall into the same step.
    """
    starts: dict[LabelPairs, int] = {}
    ends: dict[LabelPairs, int] = {}
    for labels, profile in series:
        if not profile.schema.is_gauge:
            starts[labels] = min(starts.get(labels, profile.start_ns), profile.start_ns)
            ends[labels] = max(ends.get(labels, profile.end_ns), profile.end_ns)
    return [
        (labels, profile if profile.schema.is_gauge else profile._replace(start_ns=starts[labels], end_ns=ends[labels]))
        for labels, profile in series
    ]


def split_by_labels(profile: ProcessProfile, max_label_sets: int) -> list[ProcessProfile]:
    """Divide a profile into as few as have at most ``max_label_sets`` each. Span ids do not count as labels."""
    if len(profile.samples) <= max_label_sets:
        return [profile]
    numbers: dict[LabelPairs, int] = {}
    parts: defaultdict[int, Samples] = defaultdict(dict)
    for key, values in profile.samples.items():
        parts[numbers.setdefault(without_span(key[1]), len(numbers)) // max_label_sets][key] = values
    return [profile._replace(samples=samples) for samples in parts.values()]


def add_samples(total: Samples, samples: Samples) -> None:
    """Add ``samples`` to ``total`` in place."""
    for key, values in samples.items():
        known = total.setdefault(key, copy := values.copy())  # one lookup, because hashing a stack is slow
        if known is not copy:
            known[:] = map(add, known, values)


def truncate(samples: Samples, limit: int) -> Samples:
    """Reduce the samples to at most ``limit`` + 1, see :func:`reduced`. They lose their labels before their line."""
    return reduced(samples, limit, _shortened_key)


def _shortened_key(key: tuple[Stack, LabelPairs], detail: StackDetail) -> tuple[Stack, LabelPairs]:
    stack, labels = key
    return shortened(stack, detail), without_span(labels) if detail < StackDetail.LINE else ()
