"""Fix-ups for Go profiles, applied between validation and normalisation. The rules are Pyroscope's.

**Type parameters.** The compiler instantiates a generic function once per shape of its type arguments and names it
``f[go.shape.int]``. The brackets and their content are removed, so that all instantiations count as one function.

**Truncated stacks.** Go truncates stacks at the root end: at 64 frames in CPU profiles and, before Go 1.23, at 32 in
heap profiles. If that may have happened, the missing frames are recovered from the other stacks of the profile.

Stacks of more than 24 frames are grouped by the 24 frames nearest the root. Each group has eight windows of 16 frames,
starting 1 to 8 frames from the root. If the 16 root frames of group A equal a window of group B, then A was truncated.
A's missing frames are B's frames between that window and the root. Such links are followed from group to group, at most
56 times.

Nothing is repaired if the links form a cycle, or if a window is ambiguous because it occurs at the same depth in groups
with different root frames. The result depends only on the content of the stacks, and repairing is idempotent.

The repair differs from Pyroscope's only where Pyroscope's result would depend on the order of the samples.
"""

from dataclasses import replace

import numpy as np

from ingest.profiles.pprof import go_kernels as kernels
from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.digest_kernels import digest_strings
from ingest.profiles.pprof.tree_kernels import location_digests
from ingest.profiles.stacks.columns import I64, U64

_BRACKET = b"[go.shape."


def without_type_parameters(decoded: DecodedProfile, string_digests: U64) -> tuple[DecodedProfile, U64]:
    """Remove type parameters from the function names of a validated profile. Return the profile and its
    string digests.
    """
    if decoded.raw.tobytes().find(_BRACKET) < 0:
        return decoded, string_digests
    data, rows = kernels.without_type_parameters(decoded.raw, decoded.strings, decoded.functions)
    if not len(rows):
        return decoded, string_digests
    raw = np.concatenate((decoded.raw, data))
    raw.flags.writeable = False
    digests = np.empty((len(rows), 2), np.uint64)
    digest_strings(raw, rows, digests)
    repaired = replace(decoded, raw=raw, strings=np.concatenate((decoded.strings, rows)))
    return repaired, np.concatenate((string_digests, digests))


def with_whole_stacks(decoded: DecodedProfile, selected: I64, string_digests: U64, seed: np.uint64) -> DecodedProfile:
    """Repair the truncated stacks of the selected samples. ``select_samples`` must have run on the profile."""
    if not kernels.may_be_cut(decoded.raw, decoded.strings, decoded.types, selected, decoded.samples):
        return decoded
    locations = location_digests(decoded.mappings, decoded.locations, decoded.lines, decoded.functions, string_digests)
    refs, offsets = kernels.repair_stacks(selected, decoded.samples, decoded.refs, locations, seed)
    decoded.samples[:, 0] = offsets
    return replace(decoded, refs=refs)
