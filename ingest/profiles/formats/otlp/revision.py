"""Detects which OTLP revision a request uses.

OpenTelemetry profiles are still in development, and fields are renumbered between releases. OTLP 1.7 introduced the
request-wide dictionary, 1.8 introduced stacks, and 1.10 renumbered the fields of a sample:

=================  ==========  ============
field of a sample  1.8, 1.9    since 1.10
=================  ==========  ============
stack                       1             1
values                      2             4
attributes                  3             2
link                        4             3
timestamps                  5             5
=================  ==========  ============

The link is a scalar and the other renumbered fields are packed lists, so the wire types of fields 3 and 4 identify the
revision. If these fields are absent, or the client does not pack its lists, both revisions are tried. The right
revision is the one under which every sample has a value and refers only to existing attributes and links.

Source: https://github.com/open-telemetry/opentelemetry-proto, ``profiles.proto`` of v1.7.0 to v1.11.0.
"""

from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.message_fields import Fields
from ingest.profiles.pprof.varint_kernels import BYTES, VARINT
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64


class Revision(NamedTuple):
    """The field numbers of a sample that differ between revisions."""

    attributes: int
    link: int
    values: int


#: OTLP 1.10 and later; 1.8 and 1.9.
CURRENT, PREVIOUS = Revision(2, 3, 4), Revision(3, 4, 2)

#: The rejection for requests from releases before 1.8.
TOO_OLD: Final = Rejection(
    Reason.MALFORMED_PROFILE,
    "The request uses an OTLP release before 1.8, which is not supported; update the sender.",
)
_NEITHER: Final = Rejection(
    Reason.MALFORMED_PROFILE,
    "The samples of the request match no supported OTLP release (1.8, 1.9, 1.10 and later).",
)


@dataclass(frozen=True, slots=True)
class RevisionSamples:
    """The raw sample fields of a request, from which its revision is detected."""

    fields: Fields
    time_count: I64  #: int64[N], number of timestamps per sample
    #: number of entries in the dictionary's attribute table; the next two fields are table sizes too
    attribute_count: int
    link_count: int
    stack_count: int

    def revision(self) -> Revision:
        """Detect the OTLP revision of the samples, preferring the newer revision if both fit. Raises
        ConversionError.
        """
        kinds = self.fields.kinds()
        if any(number == 6 for number, _ in kinds) or ((2, VARINT) in kinds and not self.stack_count):
            raise ConversionError(TOO_OLD)
        found = [
            revision
            for revision in (CURRENT, PREVIOUS)
            if (revision.link, BYTES) not in kinds and self._has_one_link(revision)
        ]
        if not found:
            raise ConversionError(_NEITHER)
        if len(found) > 1 and any(kind == BYTES for _, kind in kinds):
            found = [
                sample for sample in found if not {(sample.attributes, VARINT), (sample.values, VARINT)} & kinds
            ] or found
        if len(found) > 1:
            found = list(filter(self._makes_sense, found)) or found
        return found[0]

    def _has_one_link(self, revision: Revision) -> bool:
        return bool(np.diff(self.fields.of(revision.link, VARINT).message).all())

    def _makes_sense(self, revision: Revision) -> bool:
        """Return whether all samples are valid under ``revision``.

        A sample must have values or timestamps. If it has both, it must have as many values as timestamps. Its
        attributes must be distinct, and its attributes and link must exist in the dictionary.
        """
        count = len(self.time_count)
        attributes, offsets = self.fields.repeated(revision.attributes).lists(count)
        _, value_offsets = self.fields.repeated(revision.values).lists(count)
        link, value_count = self.fields.of(revision.link, VARINT).first, np.diff(value_offsets)
        twice = np.flatnonzero(attributes[1:] == attributes[:-1]) + 1  # checking adjacent duplicates is enough
        return bool(
            ((attributes > 0) & (attributes < self.attribute_count)).all()
            and np.isin(twice, offsets).all()
            and ((link >= 0) & (link < self.link_count)).all()
            and ((value_count == self.time_count) | (value_count == 0) | (self.time_count == 0)).all()
            and (value_count | self.time_count).all()
        )
