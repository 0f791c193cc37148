"""Parses the multipart forms that agents send. The body is already in memory, and its size has been checked.

Django's parser is not used, because it spools to disk and corrupts binary fields.
"""

from dataclasses import dataclass

from multipart import MultipartError, PushMultipartParser, parse_options_header

from ingest.profiles.reasons import Reason, Rejection

#: Most agents send three parts.
MAX_PARTS = 16
MAX_HEADERS, MAX_HEADER_BYTES = 8, 4096
#: RFC 2046 allows 70.
_MAX_BOUNDARY_CHARS = 200


def is_form(content_type: str) -> bool:
    return "multipart/form-data" in content_type


@dataclass(frozen=True, slots=True)
class FormPart:
    """One part of a form."""

    name: str
    is_file: bool
    content: bytes


def read_form(body: bytes, content_type: str) -> dict[str, bytes] | Rejection:
    """Return the content of each part by name. If a name is repeated, the first part wins, as in Go."""
    parts = read_parts(body, content_type)
    return parts if isinstance(parts, Rejection) else {part.name: part.content for part in reversed(parts)}


def read_parts(body: bytes, content_type: str, max_parts: int = MAX_PARTS) -> list[FormPart] | Rejection:
    """Return the parts in the order sent."""
    boundary = parse_options_header(content_type)[1].get("boundary", "")
    if not 0 < len(boundary) <= _MAX_BOUNDARY_CHARS:
        return Rejection(Reason.BAD_REQUEST, "The multipart Content-Type has no boundary.")
    parts: list[FormPart] = []
    name, is_file, chunks = "", False, list[bytes]()
    try:
        with PushMultipartParser(
            boundary,
            max_header_size=MAX_HEADER_BYTES,
            max_header_count=MAX_HEADERS,
            max_segment_count=max_parts,
        ) as parser:
            for event in parser.parse(body):
                if event is None:
                    parts.append(FormPart(name, is_file, b"".join(chunks)))
                elif isinstance(event, (bytes, bytearray)):
                    chunks.append(bytes(event))
                else:
                    name, is_file, chunks = event.name, event.filename is not None, []
    except MultipartError as error:
        return Rejection(Reason.BAD_REQUEST, f"The form cannot be read: {error}.")
    return parts
