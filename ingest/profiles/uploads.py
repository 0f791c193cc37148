"""Reads a file uploaded for viewing into one profile per sample type.

The file is not stored with the tenant's profiles, so its labels and timestamps are ignored.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

import numpy as np

from ingest.profiles.formats.convert import read_text
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.flamebearer import is_flamebearer, read_flamebearer
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.import_file import import_file
from ingest.profiles.formats.text import utf8_file
from ingest.profiles.labels.labels import LABEL_NAME, LABEL_SERVICE_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import prepare_profile
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import SampleType, StackProfile
from ingest.profiles.stacks.symbols import merge_profiles
from phlareweb.common.profiles.profile_type import ProfileType

_PLACEHOLDER_NAME = "upload"
_LABELS = ((LABEL_NAME, _PLACEHOLDER_NAME), (LABEL_SERVICE_NAME, _PLACEHOLDER_NAME))
#: Maximum label sets per file. The limit is high because they are all merged.
_MAX_LABEL_SETS = 1 << 20


@dataclass(frozen=True, slots=True)
class UploadedProfile:
    """The profile of one sample type in an uploaded file."""

    profile_type: ProfileType  #: its name is empty
    profile: StackProfile


def read_upload(data: bytes, limits: Limits, now_ns: int) -> tuple[UploadedProfile, ...] | Rejection:
    """Return the profiles in a file, in the order of its sample types.

    The format is detected from the content: flamebearer JSON or any import format, optionally gzipped. Returns a
    rejection if the format is unknown or a limit is exceeded.
    """
    # The ingestion window and the label group limit are irrelevant for viewing a file.
    limits = replace(
        limits, reject_older_than_ns=0, reject_newer_than_ns=0, max_label_groups_per_profile=_MAX_LABEL_SETS
    )
    try:
        text = utf8_file(read_text(data, limits)).data
        if is_flamebearer(text):
            return (UploadedProfile(*read_flamebearer(text, limits)),)
    except ConversionError as error:
        return error.rejection
    imported = import_file(text, ImportHints(now_ns=now_ns), limits)
    return imported if isinstance(imported, Rejection) else _merge_by_type(imported.profiles, limits, now_ns)


def _merge_by_type(
    converted: Iterable[ConvertedProfile], limits: Limits, now_ns: int
) -> tuple[UploadedProfile, ...] | Rejection:
    """Merge the converted profiles of a file by sample type."""
    profiles_by_type: dict[tuple[SampleType, SampleType], list[StackProfile]] = {}
    for profile in converted:
        prepared = prepare_profile(profile.pprof, _PLACEHOLDER_NAME, _LABELS, limits, now_ns)
        if isinstance(prepared, Rejection):
            return prepared
        for group in prepared.groups:
            for kind, values in zip(group.sample_types, group.sample_values, strict=True):
                node_self = np.zeros(prepared.symbols.node_count, np.int64)
                np.add.at(node_self, group.sample_node, values)
                profiles_by_type.setdefault((kind, group.period_type), []).append(
                    StackProfile(prepared.symbols, node_self)
                )
    if not profiles_by_type:
        return Rejection(Reason.EMPTY_PROFILE, "The file has no samples with a non-zero value.")
    return tuple(
        UploadedProfile(ProfileType("", kind.name, kind.unit, period.name, period.unit), merge_profiles(profiles))
        for (kind, period), profiles in profiles_by_type.items()
    )
