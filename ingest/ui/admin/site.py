"""The admin site, with an overview as its index page."""

from typing import Any

from django.contrib import messages
from django.contrib.auth.forms import UsernameField
from django.forms import TextInput
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect
from unfold.forms import AuthenticationForm
from unfold.sites import UnfoldAdminSite


class UnrepeatedInput(TextInput):
    """A text input that is empty when its form is redisplayed, in case the user typed a password into the input."""

    def format_value(self, value: Any) -> None:
        """Never render the submitted value."""


class StaffSignInForm(AuthenticationForm):
    """The admin's sign-in form, which does not echo the username."""

    username = UsernameField(widget=UnrepeatedInput)


class OperatorsSite(UnfoldAdminSite):
    """The admin with an overview as its index page."""

    login_form = StaffSignInForm
    login_template = "ingest/admin/login.html"
    index_title = "Overview"
    index_template = "ingest/admin/overview.html"

    def login(self, request: HttpRequest, extra_context: dict[str, Any] | None = None) -> HttpResponse:
        """Show the sign-in page, with a warning if the current user is not staff."""
        user: Any = request.user
        if request.method == "GET" and user.is_authenticated and not self.has_permission(request):
            messages.warning(request, f"{user.get_username()} is not a staff user. Sign in with a staff account.")
        return super().login(request, extra_context)

    def password_change(self, request: HttpRequest, extra_context: dict[str, Any] | None = None) -> HttpResponse:
        """Change the user's own password on the site's page, which limits wrong guesses and records the change."""
        return redirect("password")

    def index(self, request: HttpRequest, extra_context: dict[str, Any] | None = None) -> HttpResponse:
        """Show the overview. Its module is imported lazily, because only web processes need the ring."""
        from ingest.ui.admin.overview import overview

        found = overview(request)
        return super().index(request, {**(extra_context or {}), **found})
