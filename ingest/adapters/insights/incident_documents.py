"""The stored form of an incident.

During an upgrade, the preceding release advances the same incidents. It reads a symptom's kind from ``exact_kind``, and
may write a coarser one into ``kind``. It discards the cause of a symptom without ``exact_kind``.
"""

from typing import Any

import msgspec

from ingest.insights.incidents.incident import Incident


def decode_incident(data: bytes) -> Incident:
    """Raises msgspec.MsgspecError."""
    document = msgspec.msgpack.decode(data, type=dict[str, Any])
    for symptom in document.get("symptoms", ()):
        symptom["kind"] = symptom.get("exact_kind", symptom.get("kind"))
    return msgspec.convert(document, Incident)


def encode_incident(incident: Incident) -> bytes:
    document = msgspec.to_builtins(incident)
    for symptom, fields in zip(incident.symptoms, document["symptoms"], strict=True):
        fields["exact_kind"] = symptom.kind
    return msgspec.msgpack.encode(document)
