"""Unwraps V8 profiles from inspector responses: ``{"profile": ...}``, optionally inside ``{"result": ...}``."""

import msgspec

from ingest.profiles.formats.json_file import decode_json


class _InspectorResponse(msgspec.Struct):
    profile: msgspec.Raw = msgspec.Raw(b"")
    result: msgspec.Raw = msgspec.Raw(b"")


def unwrapped(data: bytes) -> bytes:
    """Return the wrapped profile, or ``data`` itself if it is not wrapped."""
    response = decode_json(data, _InspectorResponse)
    if response.result:
        response = decode_json(bytes(response.result), _InspectorResponse)
    return bytes(response.profile) or data
