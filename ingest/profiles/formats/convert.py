"""Converts the body of an ``/ingest`` request, in any supported format, to profiles with series labels."""

from collections.abc import Mapping
from dataclasses import replace

from ingest.profiles.formats.binary_tree import read_tree, read_trie
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.cumulative import declares_deltas, summable_part
from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.folded import read_groups, read_lines
from ingest.profiles.formats.jfr.convert import convert_jfr
from ingest.profiles.formats.kinds import meaning_in_units
from ingest.profiles.formats.parameters import BodyFormat, IngestParameters
from ingest.profiles.formats.pprof_upload import convert_pprof
from ingest.profiles.formats.speedscope import convert_speedscope
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.formats.text import utf8_text
from ingest.profiles.labels.labels import LABEL_DELTA, LABEL_NAME, LABEL_SERVICE_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.gunzip import gunzip_bounded
from ingest.profiles.reasons import Reason, Rejection

#: Text bodies may exceed the profile size limit by this factor, because stacks are longer as text than as pprof.
TEXT_BYTES_PER_BYTE = 8

_LABEL_SPY = "pyroscope_spy"
_RECORDING, _LABELS = "jfr", "labels"
_PROFILE, _PREV_PROFILE, _TYPE_CONFIG = "profile", "prev_profile", "sample_type_config"

#: Multipart form parts by name. A plain body is the single part "".
Parts = Mapping[str, bytes]


def convert_body(
    body_format: BodyFormat, parts: Parts, parameters: IngestParameters, limits: Limits
) -> list[ConvertedProfile] | Rejection:
    """Return the profiles of a body with their complete series labels, or a rejection if it cannot be read."""
    try:
        converted = _convert(body_format, parts, parameters, limits)
    except ConversionError as error:
        return error.rejection
    return [replace(profile, labels=_series_labels(profile, parameters)) for profile in converted]


def convert_text(
    body: bytes, body_format: BodyFormat, parameters: IngestParameters, limits: Limits
) -> list[ConvertedProfile] | Rejection:
    """Like :func:`convert_body`, for a body that is not a multipart form."""
    return convert_body(body_format, {"": body}, parameters, limits)


def _convert(
    body_format: BodyFormat, parts: Parts, parameters: IngestParameters, limits: Limits
) -> list[ConvertedProfile]:
    body = parts.get("", b"")
    match body_format:
        case BodyFormat.FORM:
            return _convert_form(parts, parameters, limits)
        case BodyFormat.PPROF:
            [profile] = convert_pprof(body, b"", parameters.spy_name, parameters.from_ns, limits, is_file=True)
            return [profile if declares_deltas(parameters.app.labels) else summable_part(profile, limits)]
        case BodyFormat.JFR:
            return _convert_recording(parts, parameters, limits)
        case BodyFormat.SPEEDSCOPE:
            text = utf8_text(read_text(body, limits)).data
            return convert_speedscope(
                text,
                parameters.app.app,
                parameters.sample_rate,
                parameters.from_ns,
                limits,
                may_guess=parameters.has_sample_rate,
            )
        case _:
            return [_convert_stacks(body_format, body, parameters, limits)]


def _convert_form(parts: Parts, parameters: IngestParameters, limits: Limits) -> list[ConvertedProfile]:
    if _PREV_PROFILE in parts:
        raise malformed(
            "the form has a prev_profile part, which is not supported: update the agent to a version that "
            "computes deltas itself"
        )
    if _PROFILE not in parts:
        raise malformed("the form has no part named profile")
    return convert_pprof(parts[_PROFILE], parts.get(_TYPE_CONFIG, b""), parameters.spy_name, parameters.from_ns, limits)


def _convert_recording(parts: Parts, parameters: IngestParameters, limits: Limits) -> list[ConvertedProfile]:
    """Convert a JFR upload: either a form with a recording and its labels, or a bare recording."""
    recording = parts.get(_RECORDING, parts.get(""))
    if recording is None:
        raise malformed("the form has no part named jfr")
    return convert_jfr(recording, parts.get(_LABELS, b""), parameters, limits)


def _convert_stacks(
    body_format: BodyFormat, body: bytes, parameters: IngestParameters, limits: Limits
) -> ConvertedProfile:
    meaning = meaning_in_units(parameters.app.app, parameters.sample_rate, parameters.units)
    tree = StackTree((meaning.sample_type,), limits)
    text = read_text(body, limits)
    match body_format:
        case BodyFormat.TRIE:
            read_trie(text, tree, meaning.factor, limits)
        case BodyFormat.TREE:
            read_tree(text, tree, meaning.factor, limits)
        case BodyFormat.LINES:
            read_lines(utf8_text(text).data, tree, meaning.factor)
        case _:
            read_groups(utf8_text(text).data, tree, meaning.factor)
    labels = ((LABEL_NAME, meaning.metric_name), (LABEL_SERVICE_NAME, meaning.service))
    return ConvertedProfile(labels, tree.pprof(meaning.period_type, meaning.period, parameters.from_ns))


def read_text(body: bytes, limits: Limits) -> bytes:
    """Return a non-pprof body, decompressed if it starts with the gzip magic number."""
    plain = gunzip_bounded(body, TEXT_BYTES_PER_BYTE * limits.max_profile_size_bytes, limits.max_decompression_ratio)
    if isinstance(plain, Rejection):
        is_over_size = plain.reason is Reason.DECOMPRESSED_TOO_LARGE and not (
            0 < len(body) * limits.max_decompression_ratio < TEXT_BYTES_PER_BYTE * limits.max_profile_size_bytes
        )
        raise ConversionError(file_too_large(limits) if is_over_size else plain)
    return plain


def file_too_large(limits: Limits) -> Rejection:
    """Return the rejection of a file that is too large to be converted."""
    size_bytes = limits.max_profile_size_bytes
    return Rejection(
        Reason.PROFILE_SIZE_LIMIT,
        f"The file is larger than {TEXT_BYTES_PER_BYTE * size_bytes} bytes. A profile may have {size_bytes} bytes "
        f"(max_profile_size_bytes), and a file {TEXT_BYTES_PER_BYTE} times as many before it is converted.",
    )


def _series_labels(converted: ConvertedProfile, parameters: IngestParameters) -> tuple[tuple[str, str], ...]:
    """Merge the series labels.

    On a conflict, the user's labels override the server's labels, which override the labels in the file.
    """
    own = dict(converted.labels)
    service = own.pop(LABEL_SERVICE_NAME, parameters.app.app)
    chosen = dict(parameters.app.series_labels(service))
    return tuple({**own, LABEL_DELTA: "false", _LABEL_SPY: parameters.spy_name, **chosen}.items())
