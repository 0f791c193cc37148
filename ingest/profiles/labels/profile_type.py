"""Parses the id of a :class:`ProfileType`."""

from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.profiles.profile_type import SEPARATOR, ProfileType

#: Maximum id length in a query: five label values of maximum length, plus separators.
MAX_ID_BYTES = 5 * 2048 + 5


def is_gauge_id(type_id: str) -> bool:
    """Return whether the profile type with this id is a gauge."""
    found = parse_profile_type(type_id)
    return isinstance(found, ProfileType) and found.is_gauge


def parse_profile_type(text: str) -> ProfileType | Rejection:
    """Parse a profile type id. Return ``Rejection(bad_request)`` if it is invalid.

    An id has five parts; a sixth (``delta``, sent by old Phlare clients) is ignored. The name, sample type and sample
    unit must not be empty, since no stored profile could match.
    """
    if not text:
        return Rejection(Reason.BAD_REQUEST, "profile type is missing")
    if len(text) > MAX_ID_BYTES:
        return Rejection(
            Reason.BAD_REQUEST, f"profile type has {len(text)} characters, at most {MAX_ID_BYTES} are allowed"
        )
    parts = text.split(SEPARATOR)
    if len(parts) not in (5, 6) or not (parts[0] and parts[1] and parts[2]):
        return Rejection(
            Reason.BAD_REQUEST,
            f"profile type {text[:200]!r} is not of the form <name>:<type>:<unit>:<period type>:<period unit>",
        )
    return ProfileType(parts[0], parts[1], parts[2], parts[3], parts[4])
