"""Converts a JFR recording and its labels to pprof profiles, one per kind of event.

:mod:`ingest.profiles.formats.jfr.event_types` defines how events map to profiles. Samples with equal stacks and labels
are summed.

A compiled kernel decodes the events, because creating one Python object per event is 60 times slower. The kernel
follows the file's own metadata, because layouts differ between versions. Results match Pyroscope's, except where
Pyroscope lets events or chunks affect each other, or reads ticks as nanoseconds. Durations match the output of ``jfr
print``.
"""

from dataclasses import replace

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.jfr.event_types import SAMPLE, ProfileKind
from ingest.profiles.formats.jfr.labels_snapshot import LabelsSnapshot, read_labels
from ingest.profiles.formats.jfr.profiles import LabelSets, Times, kinds_in, message_of
from ingest.profiles.formats.jfr.recording import Recording, read_recording
from ingest.profiles.formats.parameters import IngestParameters
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.gunzip import gunzip_bounded
from ingest.profiles.pprof.message import encode_message
from ingest.profiles.reasons import Rejection
from phlareweb.common.time_units import NS_PER_SECOND

#: The profiler's sampling event, if the recording states it.
_LABEL_EVENT = "jfr_event"
_GUESSED_INTERVAL = (
    "The recording does not state its sampling interval, so 10 ms is assumed. If the interval was "
    "different, set the sample rate."
)


def convert_jfr(
    data: bytes, labels_part: bytes, parameters: IngestParameters, limits: Limits
) -> list[ConvertedProfile]:
    """Return one profile per kind of event in a recording.

    A recording without supported events gives an empty CPU profile. ``data`` and ``labels_part`` may be gzipped; each
    is limited to ``max_profile_size_bytes`` after decompression. ``labels_part`` is a LabelsSnapshot message, or empty.
    If no event of a kind has a known stack, the profile for that kind has no samples. Raises ConversionError.
    """
    period_ns = _period_ns(parameters.sample_rate) if parameters.has_sample_rate else None
    times = Times(parameters.from_ns, max(parameters.until_ns - parameters.from_ns, 0))
    recording = read_recording(_gunzip(data, limits), limits.max_profile_size_bytes, period_ns)
    return _profiles(recording, read_labels(_gunzip(labels_part, limits)), times, limits)


def convert_jfr_file(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert an imported, uncompressed recording, using the timestamps in the file. Raises ConversionError."""
    recording = read_recording(data, limits.max_profile_size_bytes, _period_ns(hints.sample_rate) or None)
    times = Times(hints.timestamp_ns(recording.start_ns), recording.duration_ns)
    return _profiles(recording, LabelsSnapshot(), times, limits)


def _profiles(recording: Recording, labels: LabelsSnapshot, times: Times, limits: Limits) -> list[ConvertedProfile]:
    """Return one profile per kind of event. The counts of dropped events are attached to the first profile."""
    label_sets, max_bytes = LabelSets(recording, labels), limits.max_profile_size_bytes
    first, *others = [_build_profile(recording, label_sets, kind, times, max_bytes) for kind in kinds_in(recording)]
    is_guessed = not recording.is_interval_known and not recording.has_cpu_time and SAMPLE in recording.events.kind
    return [replace(first, dropped=recording.dropped, notes=(_GUESSED_INTERVAL,) if is_guessed else ()), *others]


def _period_ns(sample_rate: int) -> int:
    """Return the sampling period, or 0 if the rate is unset."""
    return NS_PER_SECOND // sample_rate if sample_rate else 0


def _gunzip(part: bytes, limits: Limits) -> bytes:
    """Decompress a part if it is gzipped."""
    plain = gunzip_bounded(part, limits.max_profile_size_bytes, limits.max_decompression_ratio)
    if isinstance(plain, Rejection):
        raise ConversionError(plain)
    return plain


def _build_profile(
    recording: Recording, label_sets: LabelSets, kind: ProfileKind, times: Times, max_bytes: int
) -> ConvertedProfile:
    message = message_of(recording, label_sets, kind, times, max_bytes)
    event = ((_LABEL_EVENT, recording.event_setting),) if recording.event_setting else ()
    return ConvertedProfile(((LABEL_NAME, kind.name), *event), encode_message(message))
