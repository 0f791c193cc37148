"""Converts an upload from a Datadog profiler to profiles with series labels."""

from collections.abc import Mapping, Sequence

from ingest.profiles.budget import check_json_values
from ingest.profiles.formats.app_name import AppName
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.datadog.endpoint_counts import calls_profile
from ingest.profiles.formats.datadog.profiles import convert_file
from ingest.profiles.formats.datadog.sample_types import CPU
from ingest.profiles.formats.datadog.upload import DatadogUpload, read_upload
from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.jfr.convert import convert_jfr
from ingest.profiles.formats.parameters import DEFAULT_SAMPLE_RATE, IngestParameters
from ingest.profiles.formats.unpack import unpack
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.decode import decode_pprof
from ingest.profiles.pprof.wire_kernels import DURATION_NANOS, TIME_NANOS
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.profiles.call_types import CALLS

_RECORDING = b"FLR\0"


def convert_upload(
    parts: Sequence[tuple[str, bytes]], now_ns: int, limits: Limits
) -> list[ConvertedProfile] | Rejection:
    """Return the profiles of a form given as (name, content) parts, or a rejection if it cannot be read."""
    for name, content in parts:
        if name == "event" and (rejection := check_json_values(content)) is not None:
            return rejection
    try:
        upload = read_upload(parts, now_ns)
        if not upload.files:
            return Rejection(Reason.NO_PROFILES, "The form has no profile. Attach a pprof file or a JFR recording.")
        # Decompress all files first, so that a form over its size budget is rejected before any conversion.
        files = [(name, unpack(content, limits)) for name, content in upload.files]
        profiles = [profile for name, plain in files for profile in _convert(name, plain, upload, limits)]
        return [*profiles, *_calls(profiles, upload)]
    except ConversionError as error:
        return error.rejection


def _convert(name: str, plain: bytes, upload: DatadogUpload, limits: Limits) -> list[ConvertedProfile]:
    if plain.startswith(_RECORDING):
        parameters = IngestParameters(AppName("", {}), upload.start_ns, upload.end_ns, DEFAULT_SAMPLE_RATE, "")
        converted = convert_jfr(plain, b"", parameters, limits)
        return [
            ConvertedProfile(_labels(dict(profile.labels), upload), profile.pprof, profile.dropped)
            for profile in converted
        ]
    messages = convert_file(plain, name, upload)
    return [ConvertedProfile(_labels({LABEL_NAME: family.name}, upload), message) for family, message in messages]


def _calls(profiles: Sequence[ConvertedProfile], upload: DatadogUpload) -> list[ConvertedProfile]:
    """Convert the upload's endpoint counts to a ``calls`` profile.

    The profile gets the same timestamp as the upload's CPU profile, so that any query range contains both or neither.
    """
    cpu = next((profile for profile in profiles if (LABEL_NAME, CPU.name) in profile.labels), None)
    if cpu is None or not upload.endpoint_counts:
        return []
    decoded = decode_pprof(cpu.pprof)
    if isinstance(decoded, Rejection):
        raise ConversionError(decoded)
    message = calls_profile(
        upload.endpoint_counts, int(decoded.header[TIME_NANOS]), int(decoded.header[DURATION_NANOS])
    )
    return [ConvertedProfile(_labels({LABEL_NAME: CALLS.name}, upload), message)]


def _labels(own: Mapping[str, str], upload: DatadogUpload) -> tuple[tuple[str, str], ...]:
    return tuple({**upload.labels, **own}.items())
