"""OpenTelemetry's message classes for each revision, built with the protobuf runtime from the public field numbers."""

from __future__ import annotations

from functools import cache
from types import SimpleNamespace
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from ingest.api.proto import otlp_pb2

#: Fields that have different numbers in OTLP 1.9.
PREVIOUS_NUMBERS = {"Sample": {"values": 2, "attribute_indices": 3, "link_index": 4}}
#: Further differences in OTLP 1.8.
OLDER_NUMBERS = {
    **PREVIOUS_NUMBERS,
    "Profile": {
        "profile_id": 8,
        "dropped_attributes_count": 9,
        "original_payload_format": 10,
        "original_payload": 11,
        "attribute_indices": 12,
    },
}

_FIELD = descriptor_pb2.FieldDescriptorProto
NEVER_PACKED = {_FIELD.TYPE_MESSAGE, _FIELD.TYPE_STRING, _FIELD.TYPE_BYTES}


@cache
def messages(revision: str) -> Any:
    """Return a namespace with the message classes of ``current`` (1.10), ``previous`` (1.9) or ``older`` (1.8).

    With the suffix `` unpacked``, repeated numeric fields use the unpacked encoding.
    """
    revision, _, unpacked = revision.partition(" ")
    numbers = {"current": {}, "previous": PREVIOUS_NUMBERS, "older": OLDER_NUMBERS}[revision]
    file = descriptor_pb2.FileDescriptorProto()
    otlp_pb2.DESCRIPTOR.CopyToProto(file)
    for message in file.message_type:
        for field in message.field:
            field.number = numbers.get(message.name, {}).get(field.name, field.number)
            if unpacked and field.label == field.LABEL_REPEATED and field.type not in NEVER_PACKED:
                field.options.packed = False
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    names = [message.name for message in file.message_type]
    found = {
        name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{file.package}.{name}")) for name in names
    }
    return SimpleNamespace(**found)
