"""Parses the labels that an agent sends with a JFR recording.

The recording's events refer to these labels by context id and string id. ``labels_snapshot.proto`` defines the message.
"""

from dataclasses import dataclass, field

from google.protobuf.message import DecodeError

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.jfr import labels_snapshot_pb2

#: Agents send a few kilobytes. The limit bounds the Python code that runs for each label.
MAX_BYTES = 2 << 20


@dataclass(frozen=True, slots=True)
class LabelsSnapshot:
    """Labels by context id, and strings by number."""

    contexts: dict[int, tuple[tuple[str, str], ...]] = field(default_factory=dict)  #: sorted by name
    strings: dict[int, str] = field(default_factory=dict)


def read_labels(data: bytes) -> LabelsSnapshot:
    """Parse an uncompressed message. Labels with a missing or empty name or value are dropped. Raises
    ConversionError.
    """
    if len(data) > MAX_BYTES:
        raise malformed(f"the labels of the recording have {len(data)} bytes, and the limit is {MAX_BYTES}")
    try:
        message = labels_snapshot_pb2.LabelsSnapshot.FromString(data)
    except DecodeError:
        raise malformed("the labels of the recording are not a LabelsSnapshot message") from None
    strings = {key: text.decode("utf-8", "replace") for key, text in message.strings.items()}
    contexts = {}
    for context_id, context in message.contexts.items():
        labels = ((strings.get(name, ""), strings.get(value, "")) for name, value in context.labels.items())
        contexts[context_id] = tuple(sorted(label for label in labels if all(label)))
    return LabelsSnapshot(contexts, strings)
