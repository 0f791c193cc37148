"""Merges profiles of one schema in bounded memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from operator import add

from phlareweb.agent.delivery.profiles import Frame, LabelPairs, ProcessProfile, ProfileSchema, Samples, without_span

#: Replaces the callers in the smallest samples of a profile that has too many.
TRUNCATED: Frame = ("(truncated)", "", 0)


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
    """Reduce the samples to at most ``limit`` + 1, without changing the totals.

    The largest samples are unchanged. Smaller samples lose their callers and labels, and retain only their innermost
    function. Self values therefore stay exact, unless the number of functions exceeds half of ``limit``.
    """
    ranked = sorted(samples.items(), key=lambda item: max(item[1]), reverse=True)
    result = dict(ranked[: limit // 2])
    for (stack, _), values in ranked[limit // 2 :]:
        leaf = tuple((function, file, 0) for function, file, _ in stack[:1] if function != TRUNCATED[0])
        key = ((*leaf, TRUNCATED), ())
        add_samples(result, {key if key in result or len(result) < limit else ((TRUNCATED,), ()): values})
    return result
