"""Derives the name of an unnamed profile from its sample types.

The rules are those that Pyroscope applies to uploads, so that a profile gets the same type at every endpoint.
"""

from collections.abc import Mapping, Sequence

from ingest.profiles.formats.errors import malformed
from ingest.profiles.pprof.decode import DecodedProfile

_DISPLAY_NAME = {
    "samples": "cpu",
    "goroutine": "goroutines",
    "contentions": "mutex_count",
    "delay": "mutex_duration",
}


def metric_name(sample_types: Sequence[str], display_names: Mapping[str, str] = _DISPLAY_NAME) -> str:
    """Return the profile name for a non-empty list of sample types. The client's ``display_names`` override the
    defaults.
    """
    if "wall" in sample_types:
        return "wall"
    for sample_type in sample_types:
        shown = display_names.get(sample_type) or _DISPLAY_NAME.get(sample_type, sample_type)
        if "cpu" in shown:
            return "process_cpu"
        if "alloc_" in shown or "inuse_" in shown or shown in ("space", "objects"):
            return "memory"
        if "mutex_" in shown:
            return "mutex"
        if "block_" in shown:
            return "block"
        if "goroutines" in shown:
            return "goroutines"
    return sample_types[-1].replace(":", "_")


def sample_types_of(decoded: DecodedProfile) -> list[str]:
    """Return the sample type names of a profile. Raises ConversionError if it has none."""
    names = [decoded.string(index) for index in decoded.types[:, 0].tolist()]
    if not names:
        raise malformed("the profile has no sample type")
    return names
