"""The base of the REST views: open to programs, answers in JSON, refuses in JSON."""

from __future__ import annotations

import time
from contextlib import AbstractContextManager, nullcontext
from typing import Any
from uuid import UUID

from django.http import HttpRequest, HttpResponse
from rest_framework.renderers import JSONRenderer
from rest_framework.request import Request
from rest_framework.serializers import BooleanField, Serializer, ValidationError
from rest_framework.views import APIView

from ingest.api.access.tenancy import Scope, only_one, tenants_of
from ingest.api.http.compression import compress
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError, handle
from ingest.api.metrics import observe_request
from ingest.api.rest.parameters import ApiRequest, unread_header, values_of
from ingest.api.rest.schema import ApiSchema
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.sources import check_complete, source_document, source_headers
from ingest.profiles.reasons import Rejection
from ingest.querier.types import QueryResult
from ingest.wiring.named_queries import answering


class ApiView(APIView):
    """A REST view. Nothing of it depends on the site's settings for the framework."""

    authentication_classes: list[type] = []
    permission_classes: list[type] = []
    throttle_classes: list[type] = []
    parser_classes: list[type] = []
    renderer_classes = [JSONRenderer]
    schema: Any = ApiSchema()
    error_response: Any = ErrorResponse  #: the form of its errors
    always_authenticates = False  #: whether it takes credentials while access control is off, too
    takes_partial = True  #: whether its answers have a place for what is missing from them
    scope: Scope | None = Scope.QUERY  #: what it wants to do with the data of tenants; None = it is about none
    _tenants: tuple[str, ...] | None = None

    def dispatch(self, request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
        """Serve a request and count it."""
        started = time.perf_counter()
        with _answering(request):
            response = super().dispatch(request, *args, **kwargs)
        # What was refused may not have been read to its end.
        if self.request.unread and response.status_code < 400:
            response["Phlare-Unread-Parameters"] = unread_header(self.request.unread)
        route = request.resolver_match.route if request.resolver_match is not None else ""
        observe_request(request.method or "", "/" + route, response.status_code, time.perf_counter() - started)
        return response

    def initialize_request(self, request: HttpRequest, *args: Any, **kwargs: Any) -> ApiRequest:
        """Return the request as the views take it."""
        return ApiRequest(request)

    def initial(self, request: Request, *args: Any, **kwargs: Any) -> None:
        """Check the credentials before anything else of the request is read."""
        super().initial(request, *args, **kwargs)
        if self.scope is not None:
            self.tenants()

    def perform_content_negotiation(self, request: Any, force: bool = False) -> Any:
        """Answer JSON whatever the Accept header says: there is nothing else to choose from."""
        return JSONRenderer(), "application/json"

    def handle_exception(self, exc: Exception) -> HttpResponse:
        """Return the error answer for whatever the view raised."""
        return handle(exc, self.request)

    def tenants(self) -> tuple[str, ...]:
        """Return the tenants of the request; several only where the scope is to query."""
        if self._tenants is None:
            found = tenants_of(self.request._request, self.scope or Scope.QUERY)
            if isinstance(found, Rejection):
                raise RequestRejectedError(found)
            self._tenants = found
        return self._tenants

    def tenant(self) -> str:
        """Return the tenant of a request that cannot be about several."""
        tenant = only_one(self.tenants())
        if isinstance(tenant, Rejection):
            raise RequestRejectedError(tenant)
        return tenant

    def read_query(self, serializer: type[Serializer], *, reject_others: bool = False) -> dict[str, Any]:
        """Return the validated query parameters. Where a misspelt one would do lasting harm, others are refused."""
        query = serializer(data=values_of(self.request.query_params, serializer().fields))
        if not query.is_valid() or (reject_others and self.request.unread):
            raise ValidationError(
                {**query.errors, **{name[:40]: "is no parameter." for name in self.request.unread[:3]}}
            )
        checked: dict[str, Any] = query.validated_data
        return checked

    def check(self, answer: QueryResult[Any]) -> None:
        """Raise UnavailableError when a part of ``answer`` is missing, unless the caller takes ``partial`` answers and
        there is something in this one: it could not be told from one that says that there are no data.
        """
        found = answer.value if isinstance(answer.value, tuple) else answer.profiles
        wants_partial = self.takes_partial and self.request.query_params.get("partial") in BooleanField.TRUE_VALUES
        check_complete(answer.sources, wants_partial and bool(found))

    def told(self, answer: QueryResult[Any], response: HttpResponse) -> HttpResponse:
        """Return ``response``, which has no place for it, with what ``answer`` says about itself in its headers."""
        self.check(answer)
        response["Phlare-Profiles"] = str(answer.profiles)
        for name, value in source_headers(answer.sources):
            response[name] = value
        return response

    def answer(self, answer: QueryResult[Any], **document: Any) -> HttpResponse:
        """Return ``document`` with what ``answer`` says about itself."""
        self.check(answer)
        return self.shown({**document, "sources": source_document(answer.sources), "profiles": answer.profiles})

    def shown(self, document: dict[str, Any]) -> HttpResponse:
        """Return a document of any size, with the names of parameters that had no part in it."""
        unread = self.request.unread
        told = {**document, "unread_parameters": unread} if unread else document
        return compress(json_response(told), self.request.META.get("HTTP_ACCEPT_ENCODING", ""))


def _answering(request: HttpRequest) -> AbstractContextManager[None]:
    """Return the context of a query with a name: its client can give it up, and ask how far it is."""
    try:
        return answering(UUID(request.META["HTTP_PHLARE_QUERY_ID"]))
    except (KeyError, ValueError):
        return nullcontext()
