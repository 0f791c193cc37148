"""Conversion errors. Converters raise them internally; their public entry points return a ``Rejection`` instead."""

from ingest.profiles.reasons import Reason, Rejection


class ConversionError(Exception):
    """A file cannot be converted. Raised deep inside a parser; :mod:`ingest.profiles.formats.convert` catches it."""

    def __init__(self, rejection: Rejection) -> None:
        super().__init__(rejection.message)
        self.rejection = rejection


def malformed(why: str) -> ConversionError:
    """Return the error for a file that violates its format."""
    return ConversionError(Rejection(Reason.MALFORMED_PROFILE, why))


def too_large(why: str) -> ConversionError:
    """Return the error for a file that exceeds the profile size limit."""
    return ConversionError(Rejection(Reason.PROFILE_SIZE_LIMIT, why))
