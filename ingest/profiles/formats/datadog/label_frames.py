"""Converts marker frames to labels, for the ddtrace-based versions of ``phlareweb.agent``.

Those versions ran each request inside a function that was named after the request's label set. A marker frame is a
frame of such a function. This module is needed only for programs that still use such a version.

The conversion stays because applications with the 0.7 agent may be upgraded later than the server.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Final

import numpy as np

from ingest.profiles.formats.jfr.rows import offsets_of
from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.stacks.columns import I64

#: Columns with a sample's first location reference, a sample's first label, and a location's first line.
_FIRST_REF, _FIRST_LABEL, _FIRST_LINE = 0, 2, 4
_NO_SET: Final = 0  #: the index of the empty string


def with_frames_as_labels(decoded: DecodedProfile, sets: Collection[str]) -> DecodedProfile:
    """Replace marker frames with sample labels. A marker frame is a frame whose function name is in ``sets``.

    Each sample gets a label whose name and value are both the name of its innermost marker frame. No label is added if
    the sample already has a label that refers to a label set. Such a label set was applied inside the request, so it
    already includes the request's labels.
    """
    is_frame, names = _frames(decoded, sets)
    if not len(names):
        return decoded
    samples, rows = decoded.samples.copy(), np.arange(decoded.sample_count)
    labelled, innermost = np.unique(np.repeat(rows, np.diff(samples[:, _FIRST_REF]))[is_frame], return_index=True)
    in_region = np.repeat(rows, np.diff(samples[:, _FIRST_LABEL]))[_set_names(decoded, decoded.labels[:, 1], sets) > 0]
    lacks = ~np.isin(labelled, in_region)
    labelled, names = labelled[lacks], names[innermost[lacks]]
    labels = np.insert(decoded.labels, samples[labelled, _FIRST_LABEL], np.stack([names, names], axis=1), axis=0)
    samples[:, _FIRST_LABEL] += offsets_of(np.bincount(labelled, minlength=len(rows)))
    samples[:, _FIRST_REF] = offsets_of((~is_frame).astype(np.int64))[samples[:, _FIRST_REF]]
    return replace(decoded, samples=samples, refs=decoded.refs[~is_frame], labels=labels)


def _frames(decoded: DecodedProfile, sets: Collection[str]) -> tuple[np.ndarray, I64]:
    """Find the marker frames. Return a mask over the stack entries, and the string index of each frame's name."""
    names = _set_names(decoded, decoded.functions[:, 1], sets)
    name_of_function = dict(zip(decoded.functions[names > 0, 0].tolist(), names[names > 0].tolist(), strict=True))
    first_lines = decoded.locations[:, _FIRST_LINE]
    has_line = np.diff(first_lines) > 0
    ids, functions = decoded.locations[:-1, 0][has_line], decoded.lines[first_lines[:-1][has_line], 0]
    named = np.flatnonzero(np.isin(functions, list(name_of_function)))
    named = named[np.argsort(ids[named])]
    name_of_location = np.array([name_of_function[function] for function in functions[named].tolist()], np.int64)
    is_frame = np.isin(decoded.refs, ids[named])
    return is_frame, name_of_location[np.searchsorted(ids[named], decoded.refs[is_frame])]


def _set_names(decoded: DecodedProfile, strings: I64, sets: Collection[str]) -> I64:
    """Return a copy of the string indexes ``strings``, with 0 for every string that is not in ``sets``."""
    named = [index for index in np.unique(strings).tolist() if decoded.string(index) in sets]
    return np.where(np.isin(strings, named), strings, _NO_SET)
