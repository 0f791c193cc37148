"""Keeps values out of storage that would be wrong there, in the files of Go's ``/debug/pprof``.

Queries add up counts, and average gauges. Without ``?seconds=``, Go counts allocations and contentions from the start
of the process, so each upload would count them again. With it, Go subtracts two profiles, so that the memory in use or
the number of goroutines is only its change. Delta profiles of godeltaprof look like the first kind, so their sender
must declare them.
"""

from collections.abc import Mapping
from dataclasses import replace

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.metric_name import sample_types_of
from ingest.profiles.formats.pprof_units import message_of
from ingest.profiles.formats.pprof_upload import decoded_pprof
from ingest.profiles.labels.labels import LABEL_DELTA, LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.language import Language, language_of
from ingest.profiles.pprof.message import encode_message
from ingest.profiles.pprof.wire_kernels import DURATION_NANOS
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.time_units import NS_PER_MS

_HEAP = ("alloc_objects", "alloc_space", "inuse_objects", "inuse_space")
_ALLOCATED, _IN_USE = slice(0, 2), slice(2, 4)
_CONTENTIONS = ("contentions", "delay")
_SNAPSHOTS = (("goroutine",), ("goroutineleak",), ("threadcreate",))
_OVERRIDE = f"add the label {LABEL_DELTA}=false"


def declares_deltas(labels: Mapping[str, str]) -> bool:
    """Return whether a sender says, in one of Pyroscope's two ways, that its values can be stored as they are."""
    return labels.get(LABEL_DELTA) == "false" or labels.get(LABEL_NAME, "").startswith("godeltaprof_")


def summable_part(profile: ConvertedProfile, limits: Limits) -> ConvertedProfile:
    """Return a profile without the sample types that would be wrong. Raises ConversionError if none is left."""
    decoded = decoded_pprof(profile.pprof)
    types, has_duration = tuple(sample_types_of(decoded)), decoded.header[DURATION_NANOS] > 0
    if types == _CONTENTIONS and not has_duration:
        endpoint = "block" if (LABEL_NAME, "block") in profile.labels else "mutex"
        raise ConversionError(Rejection(Reason.BAD_REQUEST, _since_start("contentions and delay", endpoint)))
    # Go measures this duration. An export of stored profiles has one too, but of whole milliseconds.
    is_difference = decoded.header[DURATION_NANOS] % NS_PER_MS != 0
    if types in _SNAPSHOTS and is_difference:
        message = (
            f"{types[0]} was not stored, because with ?seconds= Go reports only the change of their number. Fetch "
            f"/debug/pprof/{types[0]} without it. If the values are the whole number, {_OVERRIDE}."
        )
        raise ConversionError(Rejection(Reason.BAD_REQUEST, message))
    if types != _HEAP:
        return profile
    if not has_duration:
        return _only(profile, decoded, _IN_USE, _since_start("alloc_space and alloc_objects", "allocs"), limits)
    if language_of(decoded, ()) is not Language.GO:
        return profile
    note = (
        "inuse_space and inuse_objects were not stored, because with ?seconds= Go reports only their change. Fetch "
        f"/debug/pprof/heap without it. If they are the memory in use, as from godeltaprof, {_OVERRIDE}."
    )
    return _only(profile, decoded, _ALLOCATED, note, limits)


def _since_start(sample_types: str, endpoint: str) -> str:
    return (
        f"{sample_types} were not stored. The profile has no duration, and Go counts them since the process started, "
        f"so repeated uploads would count them again. Fetch /debug/pprof/{endpoint}?seconds=30 instead. If the file "
        f"is from godeltaprof, or the only one of its process, {_OVERRIDE}."
    )


def _only(
    profile: ConvertedProfile, decoded: DecodedProfile, rows: slice, note: str, limits: Limits
) -> ConvertedProfile:
    message = message_of(decoded, limits)
    samples = replace(message.samples, values=message.samples.values[rows])
    pprof = encode_message(replace(message, sample_types=message.sample_types[rows], samples=samples))
    return replace(profile, pprof=pprof, notes=(*profile.notes, note))
