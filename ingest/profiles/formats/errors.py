"""The refusal of a file: an exception inside the converters, a value for whoever calls them."""

from __future__ import annotations

from ingest.profiles.reasons import Reason, Rejection


class ConversionError(Exception):
    """A file cannot be converted. Raised deep inside a parser; :mod:`ingest.profiles.formats.convert` catches it."""

    def __init__(self, rejection: Rejection) -> None:
        super().__init__(rejection.message)
        self.rejection = rejection


def malformed(why: str) -> ConversionError:
    """Return the refusal of a file that breaks its format."""
    return ConversionError(Rejection(Reason.MALFORMED_PROFILE, why))


def too_large(why: str) -> ConversionError:
    """Return the refusal of a file whose content is larger than a profile may be."""
    return ConversionError(Rejection(Reason.PROFILE_SIZE_LIMIT, why))
