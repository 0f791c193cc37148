"""Validates a request's references: everything that a sample refers to must exist in the tables.

A profile with a dangling reference is rejected, not repaired. The meaning of such a profile is unknown, and it may have
been decoded with the field numbers of the wrong OTLP revision.
"""

from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from ingest.profiles.formats.otlp.decode import Dictionary
from ingest.profiles.stacks.columns import I64

Bools = npt.NDArray[np.bool_]


@dataclass(frozen=True, slots=True)
class OtlpStacks:
    """The stacks of a request, with unset locations removed."""

    offsets: I64  #: int64[K + 1], offsets into ``locations``
    locations: I64  #: indexes of locations, leaf first
    is_sound: Bools  #: bool[K], whether all references of the stack are valid


def sound_stacks(dictionary: Dictionary) -> OtlpStacks:
    """Validate every reference in the dictionary once, and return the dictionary's stacks."""
    string_count = dictionary.strings.shape[1]
    functions = _all_below(dictionary.functions[:, :3], string_count)
    mappings = _all_below(dictionary.mappings[:, 3:], string_count)
    lines = _leads_to(dictionary.lines[:, 0], functions)
    locations = _leads_to(dictionary.locations[:, 0], mappings, none_is_sound=True)
    locations &= _all_of(dictionary.line_offsets, lines)
    stacks = _all_of(dictionary.stack_offsets, _leads_to(dictionary.stacks, locations))
    is_set = (dictionary.stacks != 0) | dictionary.has_first_location
    set_offsets = np.concatenate((np.zeros(1, np.int64), np.cumsum(is_set, dtype=np.int64)))
    return OtlpStacks(set_offsets[dictionary.stack_offsets], dictionary.stacks[is_set], stacks)


def _all_below(columns: I64, bound: int) -> Bools:
    """Return, for each row, whether all its values are valid indexes below ``bound``.

    The value 0 means unset and is always valid.
    """
    sound: Bools = np.logical_and.reduce((columns >= 0) & (columns < max(bound, 1)), axis=1)
    return sound


def _leads_to(references: I64, targets: Bools, none_is_sound: bool = False) -> Bools:
    """Return whether each reference points to a valid entry of ``targets``.

    If ``none_is_sound`` is set, the reference 0 is valid even when ``targets`` is empty.
    """
    if not len(targets):
        targets = np.full(1, none_is_sound, np.bool_)
    inside = (references >= 0) & (references < len(targets))
    sound: Bools = inside & targets[np.where(inside, references, 0)]
    return sound


def _all_of(offsets: I64, items: Bools) -> Bools:
    """Return for each list whether all its items are valid."""
    unsound = np.concatenate((np.zeros(1, np.int64), np.cumsum(~items, dtype=np.int64)))
    sound: Bools = unsound[offsets[1:]] == unsound[offsets[:-1]]
    return sound
