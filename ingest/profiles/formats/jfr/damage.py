"""Converts the kernels' error statuses to ConversionError."""

from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.jfr import number_kernels as number

_MESSAGES = {
    number.CUT_OFF: "a number or a string is cut off",
    number.BAD_STRING: "a string has an unknown encoding or extends past the end of the data",
    number.BAD_EVENT_SIZE: "an event is too short to contain its fields, or extends past the end of its chunk",
    number.UNKNOWN_POOL: "the metadata does not describe the class of a constant pool",
    number.BAD_ARRAY: "an array declares more elements than there are bytes left",
}


def damaged(status: int, position: int, what: str) -> ConversionError:
    """Return the error for a kernel status. ``position`` is an offset from the start of the recording."""
    return malformed(f"{_MESSAGES[status]} (at byte {position} of {what})")
