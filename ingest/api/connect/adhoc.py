"""adhocprofiles.v1.AdHocProfileService: uploaded files that can be viewed, but are not included in queries."""

import base64
import binascii
import re
import time
from typing import Any

import msgspec

from ingest.api.access.credentials import caller_of
from ingest.api.access.tenancy import Scope
from ingest.api.connect.selection import max_nodes
from ingest.api.proto import adhocprofiles_pb2 as messages
from ingest.api.rpc.codec import MessageBody
from ingest.api.rpc.errors import ConnectError, invalid, rejection_error
from ingest.api.rpc.method import Rpc, RpcCall, RpcResponse
from ingest.application.files import read_file
from ingest.profiles.exports.flamebearer import flamebearer, flamebearer_diff
from ingest.profiles.flamegraph.diff import build_diff
from ingest.profiles.flamegraph.flamegraph import build_flamegraph
from ingest.profiles.reasons import ConnectCode, Rejection
from ingest.profiles.uploads import UploadedProfile, read_upload
from ingest.querier.service import checked_nodes
from ingest.saved_items import MAX_UPLOAD_NAME_CHARS, MAX_UPLOADS, MAX_UPLOADS_BYTES, AdHocUpload, Uploader
from ingest.wiring import pages, processes

SERVICE = "adhocprofiles.v1.AdHocProfileService"

#: Characters that are replaced in a file name, as in Pyroscope, because ids appear in URLs.
_OTHER = re.compile(r"[^a-zA-Z0-9._-]")
_KEY = re.compile(r"[a-zA-Z0-9._-]{1,300}", re.ASCII)


def upload(call: RpcCall, request: messages.AdHocProfilesUploadRequest) -> RpcResponse:
    """Store a file and return the flame graph of its first sample type."""
    tenant = call.tenant
    nodes = _nodes(tenant, request)
    try:
        content = base64.b64decode(request.profile, validate=True)
    except binascii.Error, ValueError:
        raise invalid("The field `profile` is not base64.") from None
    profiles = _read(tenant, content)
    name = _OTHER.sub("_", request.name)[:MAX_UPLOAD_NAME_CHARS] or "profile"
    caller = caller_of(call.request)
    uploader = Uploader(caller.name or ("the operator" if caller.is_operator else ""), caller.may(tenant, Scope.ADMIN))
    entry = pages.get_adhoc_profiles().add(tenant, name, content, uploader)
    if entry is None:
        raise invalid(
            f"The file exceeds the total size allowed for uploads: {MAX_UPLOADS} files and {MAX_UPLOADS_BYTES >> 20} "
            "MiB per tenant. Only an admin's upload replaces the files of others."
        )
    return _profile_response(entry, profiles, "", nodes)


def get(call: RpcCall, request: messages.AdHocProfilesGetRequest) -> RpcResponse:
    """Return the flame graph of one sample type of an upload."""
    tenant = call.tenant
    nodes = _nodes(tenant, request)
    entry, profiles = _fetch(tenant, request.id)
    return _profile_response(entry, profiles, request.profile_type, nodes)


def list_all(call: RpcCall, _request: messages.AdHocProfilesListRequest) -> RpcResponse:
    """List the uploads of the tenant, the newest first."""
    response = messages.AdHocProfilesListResponse()
    for profile in pages.get_adhoc_profiles().all(call.tenant):
        response.profiles.add(id=profile.key, name=profile.name, uploaded_at=profile.uploaded_at_ms)
    return RpcResponse(MessageBody(response))


def diff(call: RpcCall, request: messages.AdHocProfilesDiffRequest) -> RpcResponse:
    """Return the diff flame graph of two uploads, for a sample type that both uploads contain."""
    tenant = call.tenant
    nodes = _nodes(tenant, request)
    _, left = _fetch(tenant, request.left_id)
    _, right = _fetch(tenant, request.right_id)
    names = [name for name in _types(left) if name in _types(right)]
    if not names:
        raise invalid("The two files have no sample type in common.")
    chosen = request.profile_type or names[0]
    if chosen not in names:
        raise invalid(
            f"The sample type {chosen[:80]} is not in both files. Their common types are: {', '.join(names)[:500]}."
        )
    sides = [_of_type(profiles, chosen) for profiles in (left, right)]
    graph = build_diff(sides[0].profile, sides[1].profile, nodes)
    document = flamebearer_diff(graph, sides[0].profile_type)
    return RpcResponse(
        MessageBody(
            messages.AdHocProfilesDiffResponse(
                profile_types=names, flamebearer_profile=msgspec.json.encode(document).decode()
            )
        )
    )


def _fetch(tenant: str, key: str) -> tuple[AdHocUpload, tuple[UploadedProfile, ...]]:
    if _KEY.fullmatch(key) is None:
        raise invalid("The field `id` is missing, or contains characters other than letters, digits and . _ -")
    found = pages.get_adhoc_profiles().get(tenant, key)
    if found is None:
        raise ConnectError(ConnectCode.NOT_FOUND, f"There is no uploaded file with the id {key}.")
    return found[0], _read(tenant, found[1])


def _read(tenant: str, content: bytes) -> tuple[UploadedProfile, ...]:
    profiles = read_file(read_upload, content, processes.get_limits(tenant), time.time_ns())
    if isinstance(profiles, Rejection):
        raise rejection_error(profiles)
    return profiles


def _profile_response(
    entry: AdHocUpload, profiles: tuple[UploadedProfile, ...], chosen: str, nodes: int
) -> RpcResponse:
    names = _types(profiles)
    if chosen and chosen not in names:
        raise invalid(
            f"The sample type {chosen[:80]} is not in the file. The file's types are: {', '.join(names)[:500]}."
        )
    selected = _of_type(profiles, chosen or names[0])
    document = flamebearer(build_flamegraph(selected.profile, nodes), selected.profile_type)
    return RpcResponse(
        MessageBody(
            messages.AdHocProfilesGetResponse(
                id=entry.key,
                name=entry.name,
                uploaded_at=entry.uploaded_at_ms,
                profile_type=selected.profile_type.sample_type,
                profile_types=names,
                flamebearer_profile=msgspec.json.encode(document).decode(),
            )
        )
    )


def _types(profiles: tuple[UploadedProfile, ...]) -> list[str]:
    return list(dict.fromkeys(profile.profile_type.sample_type for profile in profiles))


def _of_type(profiles: tuple[UploadedProfile, ...], name: str) -> UploadedProfile:
    return next(profile for profile in profiles if profile.profile_type.sample_type == name)


def _nodes(tenant: str, request: Any) -> int:
    """Return the requested number of nodes, checked against the tenant's limits."""
    return checked_nodes(max_nodes(request) or 0, processes.get_limits(tenant))


RPCS: tuple[Rpc[Any], ...] = (
    Rpc(
        f"{SERVICE}/Upload",
        messages.AdHocProfilesUploadRequest,
        upload,
        # Base64 encodes three bytes as four.
        max_body_bytes=lambda limits: limits.max_profile_size_bytes * 4 // 3 + 4096,
        scope=Scope.PUSH,  # the file is stored for the tenant
    ),
    Rpc(f"{SERVICE}/Get", messages.AdHocProfilesGetRequest, get),
    Rpc(f"{SERVICE}/List", messages.AdHocProfilesListRequest, list_all),
    Rpc(f"{SERVICE}/Diff", messages.AdHocProfilesDiffRequest, diff),
)
