"""The response to a page's form that could not be carried out."""

import json

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from ingest.api.http.rejections import handle, rejection_response
from ingest.profiles.reasons import Rejection


def form_error(request: HttpRequest, error: Rejection | Exception, back_address: str) -> HttpResponse:
    """Return a page with the message and the status that the API has for ``error``, and a link back to the form."""
    response = rejection_response(error) if isinstance(error, Rejection) else handle(error, request)
    context = {"message": json.loads(response.content)["message"], "back_address": back_address}
    return render(request, "ingest/form_error.html", context, status=response.status_code)
