"""Converts pprof profiles that agents send to ``/ingest``: names them by their sample types, and fixes agent quirks.

Timestamps in 1970, from agents that wrote microseconds or milliseconds, are replaced. For scripting languages, the file
name is prepended to each function name, because function names alone are ambiguous. Two quirks of .NET agents (all
function ids 0, dashes in sample types) are fixed for every endpoint in :mod:`ingest.profiles.validate`.
"""

import re
from collections.abc import Mapping

import msgspec
import numpy as np

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.formats.metric_name import metric_name, sample_types_of
from ingest.profiles.formats.pprof_units import has_other_time_unit, nanosecond_alternates
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.pprof import wire_kernels as wire
from ingest.profiles.pprof.decode import DecodedProfile, decode_pprof
from ingest.profiles.pprof.gunzip import gunzip_bounded
from ingest.profiles.pprof.rewrite import with_function_names, with_time
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.time_units import NS_PER_DAY

_SPIES_NAMED_BY_FILE = ("pyspy", "rbspy", "scripting")
_PYSPY = "pyspy"
_YEAR_NS = 365 * NS_PER_DAY


class _TypeConfig(msgspec.Struct):
    """An agent's settings for one sample type.

    The JSON fields ``units``, ``aggregation``, ``cumulative`` and ``sampled`` are ignored.
    """

    display_name: str = msgspec.field(default="", name="display-name")


def convert_pprof(
    data: bytes, type_config: bytes, spy_name: str, from_ns: int, limits: Limits, *, is_file: bool = False
) -> list[ConvertedProfile]:
    """Convert a pprof profile, which may be gzipped.

    ``type_config`` is the agent's JSON object of settings by sample type name, or empty. A file, unlike an agent's
    form, is also stored in nanoseconds.
    """
    plain = read_pprof(data, limits)
    decoded = decoded_pprof(plain)
    configured = decode_json(type_config, dict[str, _TypeConfig]) if type_config else {}
    name = profile_name(
        decoded, {key: config.display_name for key, config in configured.items() if config.display_name}
    )
    if spy_name in _SPIES_NAMED_BY_FILE:
        plain = with_function_names(plain, decoded, _pyspy_name if spy_name == _PYSPY else _file_and_name)
    if lacks_time(decoded):
        plain = with_time(plain, from_ns)
    needs_alternates = is_file and has_other_time_unit(decoded)
    alternates = nanosecond_alternates(decoded_pprof(plain), limits) if needs_alternates else ()
    return [ConvertedProfile(((LABEL_NAME, name),), plain, alternates=alternates)]


def decoded_pprof(plain: bytes) -> DecodedProfile:
    """Decode an uncompressed profile. Raises ConversionError."""
    decoded = decode_pprof(plain)
    if isinstance(decoded, Rejection):
        raise ConversionError(decoded)
    return decoded


def lacks_time(decoded: DecodedProfile) -> bool:
    """Return whether a profile's timestamp is missing, or falls in 1970 because the agent used the wrong unit."""
    return 0 <= int(decoded.header[wire.TIME_NANOS]) < _YEAR_NS


def profile_name(decoded: DecodedProfile, display_names: Mapping[str, str]) -> str:
    """Return the name for a profile. The client's display names take precedence."""
    types = sample_types_of(decoded)
    is_block = not display_names and is_block_profile(decoded)
    return metric_name(types, BLOCK_DISPLAY_NAMES if is_block else display_names)


def read_pprof(data: bytes, limits: Limits) -> bytes:
    """Return the message in ``data``, which may be gzipped."""
    plain = gunzip_bounded(data, limits.max_profile_size_bytes, limits.max_decompression_ratio)
    if isinstance(plain, Rejection):
        # Use the same reason as the later size check would.
        over = plain.reason is Reason.DECOMPRESSED_TOO_LARGE
        raise ConversionError(Rejection(Reason.PROFILE_SIZE_LIMIT, plain.message) if over else plain)
    return plain


def _file_and_name(name: str, filename: str) -> str:
    return f"{filename} {name}" if filename else name


def _pyspy_name(name: str, filename: str) -> str:
    return name if filename.startswith("/") else _file_and_name(name, filename)


#: The display names that agents send for the sample types of a block profile.
BLOCK_DISPLAY_NAMES = {"contentions": "block_count", "delay": "block_duration"}

_OF_GO = re.compile(r"(?:runtime|sync|internal/[a-z/]+)\.")
_UNLOCKS = re.compile(r"unlock|_LostContendedRuntimeLock", re.IGNORECASE)


def is_block_profile(decoded: DecodedProfile) -> bool:
    """Return whether this is a Go block profile.

    In a block profile, the leaf frames are functions in which goroutines wait, and no leaf frame is an unlock function.
    """
    if not BLOCK_DISPLAY_NAMES.keys() & {decoded.string(index) for index in decoded.types[:, 0].tolist()}:
        return False
    names = _leaf_functions(decoded)
    return any(map(_OF_GO.match, names)) and not any(map(_UNLOCKS.search, names))


def _leaf_functions(decoded: DecodedProfile) -> list[str]:
    """Return the distinct names of the leaf functions."""
    starts, lines = decoded.samples[:, 0], decoded.locations[:, 4]
    leaves = decoded.refs[starts[:-1][starts[1:] > starts[:-1]]]
    is_leaf = np.isin(decoded.locations[:-1, 0], leaves) & (lines[1:] > lines[:-1])
    functions = np.isin(decoded.functions[:, 0], decoded.lines[lines[:-1][is_leaf], 0])
    return [decoded.string(index) for index in np.unique(decoded.functions[functions, 1]).tolist()]
