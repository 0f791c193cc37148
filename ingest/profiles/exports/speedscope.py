"""Exports a profile for https://www.speedscope.app, as one sampled profile with weights."""

from itertools import pairwise
from typing import Any

import msgspec

from ingest.profiles.exports.caption import Caption
from ingest.profiles.exports.stacks import spell
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import StackProfile
from ingest.scheduling.cancellation import check_wanted

SCHEMA = "https://www.speedscope.app/file-format-schema.json"
EXPORTER = "phlareweb"

#: The units that the format supports. All other units are written as ``none``.
_UNITS = ("nanoseconds", "microseconds", "milliseconds", "seconds", "bytes")


def speedscope_json(profile: StackProfile, caption: Caption) -> bytes | Rejection:
    """Return the JSON document, or a ``query_limit`` rejection if it would be too large.

    Weights are in the unit of the sample type.
    """
    stacks = spell(profile)
    if isinstance(stacks, Rejection):
        return stacks
    unit = caption.profile_type.sample_unit
    samples = []
    for start, end in pairwise(stacks.offsets.tolist()):  # one by one, because a Python int per frame takes 40 bytes
        check_wanted()
        samples.append(msgspec.Raw(msgspec.json.encode(stacks.frames[start:end].tolist())))
    weights = stacks.values.tolist()
    document: dict[str, Any] = {
        "$schema": SCHEMA,
        "exporter": EXPORTER,
        "name": caption.full_title,
        "activeProfileIndex": 0,
        "shared": {"frames": [{"name": name} for name in stacks.names]},
        "profiles": [
            {
                "type": "sampled",
                "name": caption.profile_type.sample_type,
                "unit": unit if unit in _UNITS else "none",
                "startValue": 0,
                "endValue": sum(weights),
                "samples": samples,
                "weights": weights,
            }
        ],
    }
    return msgspec.json.encode(document)
