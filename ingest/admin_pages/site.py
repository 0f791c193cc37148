"""The admin site, with an overview as its index page."""

from __future__ import annotations

from typing import Any

from django.contrib import messages
from django.contrib.auth.forms import UsernameField
from django.forms import TextInput
from django.http import HttpRequest, HttpResponse
from django.utils.module_loading import import_string
from unfold.forms import AuthenticationForm
from unfold.sites import UnfoldAdminSite


class UnrepeatedInput(TextInput):
    """A field that is empty when its form is shown again: a password may have been typed into it."""

    def format_value(self, value: Any) -> None:
        """Return nothing to show."""


class StaffSignInForm(AuthenticationForm):
    """Username and password."""

    username = UsernameField(widget=UnrepeatedInput)


class OperatorsSite(UnfoldAdminSite):
    """The admin with an overview as its index page."""

    login_form = StaffSignInForm
    login_template = "ingest/admin/login.html"
    index_title = "Overview"
    index_template = "ingest/admin/overview.html"

    def login(self, request: HttpRequest, extra_context: dict[str, Any] | None = None) -> HttpResponse:
        """Sign in; users without staff status are told why they have to sign in again."""
        user: Any = request.user
        if request.method == "GET" and user.is_authenticated and not self.has_permission(request):
            messages.warning(request, f"{user.get_username()} is not a staff user. Sign in with a staff account.")
        return super().login(request, extra_context)

    def index(self, request: HttpRequest, extra_context: dict[str, Any] | None = None) -> HttpResponse:
        """Show the overview. It is loaded by name, because only web processes need the ring."""
        found = import_string("ingest.admin_pages.overview.overview")(request)
        return super().index(request, {**(extra_context or {}), **found})
