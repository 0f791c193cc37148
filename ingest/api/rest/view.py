"""The base class of the REST views, which return both results and errors as JSON."""

import time
from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext
from functools import cache
from typing import Any
from uuid import UUID

import msgspec
from django.http import HttpRequest, HttpResponse
from rest_framework.renderers import JSONRenderer
from rest_framework.request import Request
from rest_framework.serializers import BooleanField, Field, Serializer, ValidationError
from rest_framework.views import APIView

from ingest.api.access.tenancy import Scope, only_one, tenants_of
from ingest.api.http.body import read_body
from ingest.api.http.compression import compress
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError, handle, raise_if_rejected
from ingest.api.metrics import observe_request
from ingest.api.rest.parameters import ApiRequest, unread_header, values_of
from ingest.api.rest.schema import ApiSchema
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.sources import check_complete, source_document, source_headers
from ingest.application.named_queries import running_query
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import QueryResult

_MAX_JSON_BYTES = 16 * 1024


@cache
def _fields_of(serializer: type[Serializer]) -> Mapping[str, Field]:
    """Return a serializer's fields by name. DRF copies them for each instance, which is slow beside a small query."""
    return dict(serializer().fields)


class ApiView(APIView):
    """A REST view that is independent of the project's DRF settings."""

    authentication_classes: list[type] = []
    permission_classes: list[type] = []
    throttle_classes: list[type] = []
    parser_classes: list[type] = []
    renderer_classes = [JSONRenderer]
    schema: Any = ApiSchema()
    error_response: Any = ErrorResponse  #: serializer of its error responses
    always_authenticates = False  #: whether credentials are required even with access control off
    takes_partial = True  #: whether its responses can mark a result as partial
    scope: Scope | None = Scope.QUERY  #: the permission required in the tenant; None if the view has no tenant
    counts_for_health = True  #: false if the view neither stores nor queries data, although it has such a scope
    _tenants: tuple[str, ...] | None = None

    def dispatch(self, request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
        """Serve a request and record its metrics."""
        started = time.perf_counter()
        route = "/" + (request.resolver_match.route if request.resolver_match is not None else "")
        scope = self.scope if self.counts_for_health else None
        with query_context(request):
            response = super().dispatch(request, *args, **kwargs)
            observe_request(request.method or "", route, response.status_code, time.perf_counter() - started, scope)
        # The view is part of a reference cycle, and would keep a large response alive until a garbage collection.
        del self.response
        # A rejected request may have failed before all of its parameters were read.
        if self.request.unread and response.status_code < 400:
            response["Phlare-Unread-Parameters"] = unread_header(self.request.unread)
        return response

    def initialize_request(self, request: HttpRequest, *args: Any, **kwargs: Any) -> ApiRequest:
        """Wrap the request in an :class:`ApiRequest`."""
        return ApiRequest(request)

    def initial(self, request: Request, *args: Any, **kwargs: Any) -> None:
        """Check the credentials before anything else of the request is read."""
        super().initial(request, *args, **kwargs)
        if self.scope is not None:
            self.tenants()

    def perform_content_negotiation(self, request: Any, force: bool = False) -> Any:
        """Always choose JSON, regardless of the Accept header."""
        return JSONRenderer(), "application/json"

    def handle_exception(self, exc: Exception) -> HttpResponse:
        """Convert an exception into an error response."""
        return handle(exc, self.request)

    def tenants(self) -> tuple[str, ...]:
        """Return the tenants of the request. Only the query scope allows more than one."""
        if self._tenants is None:
            self._tenants = raise_if_rejected(tenants_of(self.request._request, self.scope or Scope.QUERY))
        return self._tenants

    def tenant(self) -> str:
        """Return the request's single tenant. Raises RequestRejectedError if the request names several tenants."""
        return raise_if_rejected(only_one(self.tenants()))

    def read_query(self, serializer: type[Serializer], *, reject_others: bool = False) -> dict[str, Any]:
        """Return the validated query parameters.

        With ``reject_others``, an unknown parameter is an error. Use that option in views where ignoring a misspelt
        parameter could cause lasting damage.
        """
        fields = _fields_of(serializer)  # type: ignore[arg-type]  # mypy takes an untyped class for unhashable
        query = serializer(data=values_of(self.request.query_params, fields))
        if not query.is_valid() or (reject_others and self.request.unread):
            raise ValidationError(
                {**query.errors, **{name[:40]: "is no parameter." for name in self.request.unread[:3]}}
            )
        checked: dict[str, Any] = query.validated_data
        return checked

    def read_json(self, serializer: type[Serializer]) -> dict[str, Any]:
        """Return the validated fields of a small JSON body.

        The content type is required, because a page of another site cannot send it without the server's consent.
        """
        if self.request._request.content_type != "application/json":
            raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, "Set Content-Type to application/json."))
        body = raise_if_rejected(read_body(self.request.META, _MAX_JSON_BYTES))
        try:
            fields = serializer(data=msgspec.json.decode(body, type=dict))
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, f"The body is invalid: {error}.")) from error
        fields.is_valid(raise_exception=True)
        checked: dict[str, Any] = fields.validated_data
        return checked

    def check(self, result: QueryResult[Any]) -> None:
        """Raise UnavailableError if ``result`` is partial, unless the request accepts partial results.

        An empty partial result is always an error, because the client could mistake it for a range without data.
        """
        found = result.value if isinstance(result.value, tuple) else result.profiles
        wants_partial = self.takes_partial and self.request.query_params.get("partial") in BooleanField.TRUE_VALUES
        check_complete(result.sources, wants_partial and bool(found))

    def with_result_headers(self, result: QueryResult[Any], response: HttpResponse) -> HttpResponse:
        """Check ``result`` for completeness, and add its profile count and sources to ``response`` as headers."""
        self.check(result)
        response["Phlare-Profiles"] = str(result.profiles)
        for name, value in source_headers(result.sources):
            response[name] = value
        return response

    def result_response(self, result: QueryResult[Any], **document: Any) -> HttpResponse:
        """Check ``result`` for completeness, and return ``document`` as JSON with its profile count and sources."""
        self.check(result)
        return self.json_response({**document, "sources": source_document(result.sources), "profiles": result.profiles})

    def json_response(self, document: dict[str, Any]) -> HttpResponse:
        """Return ``document`` as compressed JSON, adding the names of any ignored parameters."""
        unread = self.request.unread
        body = {**document, "unread_parameters": unread} if unread else document
        return compress(json_response(body), self.request.META.get("HTTP_ACCEPT_ENCODING", ""))


def query_context(request: HttpRequest) -> AbstractContextManager[None]:
    """Return a context that enables cancellation and progress reports if the request has a ``Phlare-Query-Id``."""
    try:
        return running_query(UUID(request.META["HTTP_PHLARE_QUERY_ID"]))
    except KeyError, ValueError:
        return nullcontext()
