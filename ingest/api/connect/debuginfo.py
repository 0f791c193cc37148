"""``debuginfo.v1alpha1.DebuginfoService``: uploads of debug information for native binaries.

A client calls ``ShouldInitiateUpload``, posts the raw file to :data:`UPLOAD_PATH`, then calls ``UploadFinished``.

Web processes upload a file straight to the bucket, because a gigabyte fits into neither Redis nor the database.
"""

import tempfile
import threading
import time
from pathlib import Path
from typing import Any

from django.conf import settings
from django.http import HttpRequest, HttpResponse

from ingest.api.access.credentials import caller_of
from ingest.api.access.middleware import Audience, audience
from ingest.api.access.tenancy import Scope, only_one, tenants_of
from ingest.api.http.body import copy_body
from ingest.api.http.rejections import rejection_response
from ingest.api.metrics import observe_request
from ingest.api.proto import debuginfo_pb2 as messages
from ingest.api.rpc.codec import MessageBody
from ingest.api.rpc.errors import rejection_error
from ingest.api.rpc.method import Rpc, RpcCall, RpcResponse, as_connect_error
from ingest.application import debuginfo
from ingest.debuginfo.types import DebugFile
from ingest.debuginfo.uploads import Offer
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.profiles.debug_state import STATE_HEADER, DebugState
from phlareweb.common.profiles.elf import MAGIC

_SERVICE = "debuginfo.v1alpha1.DebuginfoService"
UPLOAD_PATH = f"{_SERVICE}/Upload/<str:build_id>"
#: Limits concurrent uploads per process. Each writes a temporary file of up to a gigabyte.
_ROOM = threading.BoundedSemaphore(2)
_IN_BUCKET = (DebugState.UPLOADED, DebugState.READY, DebugState.UNUSABLE)


def should_initiate_upload(call: RpcCall, request: messages.ShouldInitiateUploadRequest) -> RpcResponse:
    """Return whether the server needs the debug information of a binary."""
    if why_not := _why_closed():
        return _offer_response(Offer(False, why_not))
    offer = debuginfo.get_debug_uploads().offer(call.tenant, request.file.gnu_build_id, request.file.name)
    if isinstance(offer, Rejection):
        raise rejection_error(offer)
    return _offer_response(offer)


def upload_finished(call: RpcCall, request: messages.UploadFinishedRequest) -> RpcResponse:
    """Queue the uploaded file for processing by a worker."""
    _raise(debuginfo.get_debug_uploads().finish(call.tenant, request.gnu_build_id))
    return RpcResponse(MessageBody(messages.UploadFinishedResponse()))


def list_debuginfo(call: RpcCall, _request: messages.ListDebuginfoRequest) -> RpcResponse:
    """List the binaries for which debug information has been uploaded."""
    response = messages.ListDebuginfoResponse()
    for file in debuginfo.get_debug_uploads().all(call.tenant):
        if file.state not in (DebugState.WANTED, DebugState.MISSING):
            response.object.append(_metadata(file))
    return RpcResponse(MessageBody(response))


def delete_debuginfo(call: RpcCall, request: messages.DeleteDebuginfoRequest) -> RpcResponse:
    """Delete a binary's debug information. The binary's frames are then shown as raw addresses again."""
    _raise(debuginfo.get_debug_uploads().delete(call.tenant, request.gnu_build_id))
    return RpcResponse(MessageBody(messages.DeleteDebuginfoResponse()))


@audience(Audience.SENDER)
def upload(request: HttpRequest, build_id: str) -> HttpResponse:
    """Receive a file as the raw request body."""
    started = time.perf_counter()
    if request.method != "POST":
        response = HttpResponse(status=405, headers={"Allow": "POST"})
    else:
        try:
            problem = _receive(request, build_id)
        except Exception as error:
            failure = as_connect_error(error, UPLOAD_PATH)
            problem = Rejection(Reason(failure.headers.get("Phlare-Reason", Reason.INTERNAL)), failure.message)
        response = HttpResponse() if problem is None else rejection_response(problem)
    observe_request(request.method or "", f"/{UPLOAD_PATH}", response.status_code, time.perf_counter() - started)
    return response


upload.csrf_exempt = True  # type: ignore[attr-defined]


def _receive(request: HttpRequest, build_id: str) -> Rejection | None:
    tenants = tenants_of(request, Scope.PUSH)
    tenant = tenants if isinstance(tenants, Rejection) else only_one(tenants)
    if isinstance(tenant, Rejection):
        return tenant
    if why_not := _why_closed():
        return Rejection(Reason.BAD_REQUEST, f"Debug information is not accepted: {why_not}.")
    if not _ROOM.acquire(blocking=False):
        return Rejection(
            Reason.DEADLINE, "The server is busy with other uploads of debug information. Try again later."
        )
    try:
        with tempfile.NamedTemporaryFile(prefix="debuginfo-") as file:
            problem = copy_body(request.META, file, settings.INGEST.debuginfo_max_bytes, MAGIC)
            if problem is not None:
                return problem
            file.flush()
            may_replace = caller_of(request).may(tenant, Scope.ADMIN)
            return debuginfo.get_debug_uploads().receive(tenant, build_id, file, Path(file.name), may_replace)
    finally:
        _ROOM.release()


def _why_closed() -> str:
    """Return why uploads are disabled on this server, or an empty string if they are enabled."""
    if not settings.INGEST.debuginfo_max_bytes:
        return "uploads are disabled"
    return "" if debuginfo.can_read() else "the server lacks the libraries of its extra [symbols]"


def _offer_response(offer: Offer) -> RpcResponse:
    message = messages.ShouldInitiateUploadResponse(should_initiate_upload=offer.is_wanted, reason=offer.reason)
    return RpcResponse(MessageBody(message), headers=((STATE_HEADER, offer.became),) if offer.became else ())


def _raise(rejection: Rejection | None) -> None:
    if rejection is not None:
        raise rejection_error(rejection)


def _metadata(file: DebugFile) -> messages.ObjectMetadata:
    states = messages.ObjectMetadata
    row = messages.ObjectMetadata(
        file=messages.FileMetadata(gnu_build_id=file.build_id, name=file.name),
        state=states.STATE_UPLOADED if file.state in _IN_BUCKET else states.STATE_UPLOADING,
        size_bytes=file.size_bytes,
    )
    timestamp = row.finished_at if file.state in _IN_BUCKET else row.started_at
    timestamp.FromMilliseconds(file.changed_at_ms)
    return row


RPCS: tuple[Rpc[Any], ...] = (
    Rpc(
        f"{_SERVICE}/ShouldInitiateUpload",
        messages.ShouldInitiateUploadRequest,
        should_initiate_upload,
        scope=Scope.PUSH,
    ),
    Rpc(f"{_SERVICE}/UploadFinished", messages.UploadFinishedRequest, upload_finished, scope=Scope.PUSH),
    Rpc(f"{_SERVICE}/ListDebuginfo", messages.ListDebuginfoRequest, list_debuginfo),
    Rpc(f"{_SERVICE}/DeleteDebuginfo", messages.DeleteDebuginfoRequest, delete_debuginfo, scope=Scope.ADMIN),
)
