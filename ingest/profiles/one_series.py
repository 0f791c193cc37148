"""The short way of a profile whose samples are one series: from its bytes to its push record in one compiled call.

Most profiles are like that. What is the same for all of a series is worked out once, by :class:`OneSeries`. Records are
the same bytes as those that :func:`~ingest.profiles.prepare.prepare_message` and
:func:`~ingest.profiles.record.record.encode_record` make, which every other profile needs.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, NamedTuple

import numpy as np

from ingest.profiles import one_series_kernels as kernels
from ingest.profiles.compiling import SHORT_WAY, Awaited
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.language import LANGUAGES, MARKS, Language, told_language
from ingest.profiles.pprof.normalize import SLOT_SEED, dropped_of, with_head
from ingest.profiles.pprof.source import around_build_id
from ingest.profiles.record.identity import profile_id_in, series_digest
from ingest.profiles.record.record import PUSH_MAGIC, frame_body
from ingest.profiles.record.record_columns import HEADER_COUNTS, MAX_BODY_BYTES, Counts
from ingest.profiles.stacks.columns import Labels, SampleType
from ingest.profiles.suspects import Suspect, suspect_content, suspect_time
from ingest.profiles.validate import MAX_SAMPLE_TYPES, check_window

_LANE = (1 << 64) - 1
#: Most of its arguments come from a tuple, which the type checker cannot count.
_encode_profile: Any = kernels.encode_profile
_IS_AWAITED = Awaited(SHORT_WAY)


class Encoded(NamedTuple):
    """A profile of one series, ready to be sent to its ingesters."""

    labels: Labels
    record: bytes
    profile_id: bytes
    sample_types: tuple[SampleType, ...]
    period_type: SampleType
    samples: int
    raw_bytes: int  #: uncompressed size, which limits and accounts go by
    time_ns: int  #: of the profile as it came, or now when it came without
    language: Language
    dropped: dict[str, int]  #: how much was left out, by why
    suspects: tuple[Suspect, ...]  #: what is odd about it although it breaks no rule


class OneSeries:
    """Encodes the profiles of one series of one tenant. Thread-safe: it does not change."""

    __slots__ = ("_arguments", "_digest", "_labels", "_limits")

    def __init__(self, tenant: str, labels: Labels, limits: Limits) -> None:
        """``labels`` are valid, sorted and without directives; ``limits`` have no rules for relabelling."""
        self._labels = labels
        self._limits = limits
        self._digest = series_digest(tenant, labels)
        numbers: dict[str, int] = {tenant: 0}
        refs = [numbers.setdefault(text, len(numbers)) for pair in labels for text in pair]
        texts = [text.encode() for text in numbers]
        offsets = np.zeros(len(texts) + 1, np.int64)
        np.cumsum([len(text) for text in texts], out=offsets[1:])
        bounds = (
            MAX_SAMPLE_TYPES,
            limits.max_profile_stacktrace_samples,
            limits.max_profile_stacktrace_sample_labels,
            limits.max_profile_symbol_value_length,
            limits.max_profile_stacktrace_depth,
        )
        told = told_language(labels)
        self._arguments: tuple[Any, ...] = (
            np.array(bounds, np.int64),
            -1 if told is None else LANGUAGES.index(told),
            np.frombuffer(b"".join(texts), np.uint8).copy(),
            offsets,
            np.array(refs, np.uint32),
            *(np.frombuffer(part, np.uint8).copy() for part in around_build_id(labels)),
            *MARKS,
            SLOT_SEED,
        )

    def encode(self, data: bytes, now_ns: int) -> Encoded | None:
        """Return the record of an uncompressed profile that was received now.

        None when its samples have labels, when anything about it has to be refused or mended, and while a first start
        still compiles the kernel.
        """
        limits = self._limits
        if len(data) > limits.max_profile_size_bytes or _IS_AWAITED:
            return None
        report = np.zeros(kernels.REPORT_SIZE, np.int64)
        body, kinds = _encode_profile(np.frombuffer(data, np.uint8), now_ns, *self._arguments, report)
        if not 0 < len(body) <= MAX_BODY_BYTES:
            return None
        numbers = report.tolist()
        told_ns, duration_ns, period, digest_hi, digest_lo, language, names, sent = numbers[
            HEADER_COUNTS : kernels.AT_COUNTERS
        ]
        if check_window(told_ns, limits, now_ns) is not None:
            return None
        counts, counters = Counts(*numbers[:HEADER_COUNTS]), numbers[kernels.AT_COUNTERS :]
        time_ns = told_ns if told_ns > 0 else now_ns
        sample_types, period_type = _types(kinds.tobytes())
        digests = with_head([[digest_hi & _LANE, digest_lo & _LANE]], sample_types, period_type, period, duration_ns)
        profile_id = profile_id_in(self._digest, time_ns, *digests[0])
        body[-len(profile_id) :] = np.frombuffer(profile_id, np.uint8)
        suspects = suspect_content(sent, counts.samples, 0, bool(names), sample_types, duration_ns)
        odd_time = suspect_time(told_ns, duration_ns, now_ns)
        return Encoded(
            labels=self._labels,
            record=frame_body(PUSH_MAGIC, now_ns, counts, body),
            profile_id=profile_id,
            sample_types=sample_types,
            period_type=period_type,
            samples=counts.samples,
            raw_bytes=len(data),
            time_ns=time_ns,
            language=LANGUAGES[language],
            dropped=dropped_of(counters) if any(counters) else {},
            suspects=(*suspects, odd_time) if odd_time is not None else tuple(suspects),
        )


@lru_cache(maxsize=1024)
def _types(texts: bytes) -> tuple[tuple[SampleType, ...], SampleType]:
    """Return sample types and period type from their names and units, each behind a byte of 255."""
    names = [text.decode() for text in texts.split(b"\xff")[1:]]
    kinds = [SampleType(*pair) for pair in zip(names[::2], names[1::2], strict=True)]
    return tuple(kinds[:-1]), kinds[-1]
