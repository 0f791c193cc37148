"""A JSON 404 for unknown paths under the API."""

from typing import Any

from django.http import HttpResponse
from rest_framework.exceptions import NotFound
from rest_framework.request import Request

from ingest.api.rest.view import ApiView


class UnknownView(ApiView):
    """Catch-all view for unknown API paths."""

    schema: Any = None

    def initial(self, request: Request, *args: object, **kwargs: object) -> HttpResponse:
        """Raise NotFound for every method."""
        raise NotFound
