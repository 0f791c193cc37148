"""Converts OTLP/JSON requests to binary protobuf.

OTLP/JSON is protobuf's JSON mapping, except that trace, span and profile ids are hexadecimal instead of base64. Field
names follow the current revision; the singular ``line`` and ``sample`` of OTLP 1.8 are accepted too.
"""

import base64
import binascii
from itertools import product
from typing import Any

import msgspec
from google.protobuf.message import Message

from ingest.api.proto import otlp_metrics_pb2, otlp_pb2
from ingest.api.rpc.codec import Codec, decode
from ingest.api.rpc.errors import ConnectError, invalid, rejection_error
from ingest.profiles.budget import MAX_VALUES, check_json_values
from ingest.profiles.reasons import Reason, Rejection

#: Maximum size of a JSON body. JSON is parsed about a hundred times more slowly than protobuf.
MAX_JSON_BYTES = 8 << 20

_IDENTIFIERS = ("traceId", "trace_id", "spanId", "span_id")
_TO_METRICS = (("resourceMetrics", "resource_metrics"), ("scopeMetrics", "scope_metrics"), ("metrics",))
_WITH_EXEMPLARS = ("gauge", "sum", "histogram", "exponentialHistogram", "exponential_histogram")
#: Fields that are dropped before decoding: they are not needed, and some have nonstandard encodings.
_UNUSED = ("profileId", "profile_id", "originalPayload", "original_payload")


def proto_of(body: bytes) -> bytes | Rejection:
    """Convert a JSON profiles request to protobuf. Return a ``bad_request`` rejection if the request is malformed."""
    try:
        return _profiles_of(body)
    except ConnectError as error:
        return Rejection(Reason.BAD_REQUEST, error.message)


def metrics_of(body: bytes) -> bytes | Rejection:
    """Convert a JSON metrics request to protobuf. Return a ``bad_request`` rejection if the request is malformed."""
    try:
        document = _document(body)
        found = [document]
        for names in _TO_METRICS:
            found = [inner for item in found for inner in _list_of(item, *names)]
        for metric, kind in product(found, _WITH_EXEMPLARS):
            for point in _objects(metric, kind, "dataPoints", "data_points"):
                for exemplar in _list_of(point, "exemplars"):
                    _rewrite_identifiers(exemplar)
        return _encoded(document, otlp_metrics_pb2.ExportMetricsServiceRequest)
    except ConnectError as error:
        return Rejection(Reason.BAD_REQUEST, error.message)


def _document(body: bytes) -> dict[str, Any]:
    if len(body) > MAX_JSON_BYTES:
        raise invalid(f"A JSON request may have at most {MAX_JSON_BYTES} bytes. Send larger requests as protobuf.")
    if (rejection := check_json_values(body)) is not None:
        raise rejection_error(rejection)
    try:
        document = msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise invalid(f"The body is not JSON: {error}") from None
    if not isinstance(document, dict):
        raise invalid("The JSON is not an object.")
    return document


def _encoded(document: dict[str, Any], message_type: type[Message]) -> bytes:
    # Allow long tables here. Their limits are enforced when the protobuf form is parsed.
    encoded: bytes = decode(Codec.JSON, msgspec.json.encode(document), message_type, MAX_VALUES).SerializeToString()
    return encoded


def _profiles_of(body: bytes) -> bytes:
    document = _document(body)
    for link in _objects(document, "dictionary", "linkTable", "link_table"):
        _rewrite_identifiers(link)
    for location in _objects(document, "dictionary", "locationTable", "location_table"):
        _rename(location, "line", "lines")
    for resource in _list_of(document, "resourceProfiles", "resource_profiles"):
        for scope in _list_of(resource, "scopeProfiles", "scope_profiles"):
            for profile in _list_of(scope, "profiles"):
                _rename(profile, "sample", "samples")
                for name in _UNUSED:
                    profile.pop(name, None)
    return _encoded(document, otlp_pb2.ExportProfilesServiceRequest)


def _objects(document: dict[str, Any], outer: str, *names: str) -> list[dict[str, Any]]:
    inner = document.get(outer)
    return _list_of(inner, *names) if isinstance(inner, dict) else []


def _list_of(document: dict[str, Any], *names: str) -> list[dict[str, Any]]:
    """Return the objects in a list field of ``document``.

    ``names`` lists the field's alternative names, and the first name that is present is used. Items that are not
    objects are skipped here; the decoder rejects them later.
    """
    found = next((document[name] for name in names if name in document), None)
    return [item for item in found if isinstance(item, dict)] if isinstance(found, list) else []


def _rename(document: dict[str, Any], old: str, new: str) -> None:
    if old in document and new not in document:
        document[new] = document.pop(old)


def _rewrite_identifiers(link: dict[str, Any]) -> None:
    for name in _IDENTIFIERS:
        value = link.get(name)
        if isinstance(value, str):
            try:
                link[name] = base64.b64encode(binascii.unhexlify(value)).decode()
            except binascii.Error, ValueError:
                raise invalid(f"{name} must be hexadecimal.") from None
