"""The pages where users of this site sign in and change their password."""

from typing import Any

from django.contrib.auth import authenticate
from django.contrib.auth.forms import AuthenticationForm, PasswordChangeForm
from django.contrib.auth.views import LoginView, PasswordChangeView
from django.core.exceptions import ValidationError
from django.db import transaction
from django.http import HttpRequest, HttpResponse

from ingest.api.access.credentials import actor_of
from ingest.api.access.gate import CredentialsNeeded, credentials_needed
from ingest.api.access.middleware import Audience, audience
from ingest.application.access import note_password_change


class SignInForm(AuthenticationForm):
    """The sign-in form. Every failure shows the same error, so that the error does not reveal which usernames exist.

    The username field is cleared after a failure, in case the user typed the password into it.
    """

    error_messages = {
        **AuthenticationForm.error_messages,
        "invalid_login": (
            "Incorrect username or password. After too many failed attempts, sign-in is blocked for five minutes."
        ),
    }


@audience(Audience.EVERYBODY)
class SignInView(LoginView):
    """Signs a user in and redirects to the requested page."""

    template_name = "ingest/sign_in.html"
    authentication_form = SignInForm
    redirect_authenticated_user = False

    def get_context_data(self, **kwargs: Any) -> dict[str, Any]:
        """Say why a server without access control asks for an account."""
        why = credentials_needed(self.request.META)
        reason = "" if why is CredentialsNeeded.ACCESS_CONTROL else why or ""
        return {**super().get_context_data(**kwargs), "reason": reason}


class PasswordForm(PasswordChangeForm):
    """Checks the current password as a sign-in does, so that wrong guesses are limited and recorded."""

    def __init__(self, request: HttpRequest, **options: Any) -> None:
        super().__init__(**options)
        self._request = request

    def clean_old_password(self) -> str:
        password: str = self.cleaned_data["old_password"]
        if authenticate(self._request, username=self.user.get_username(), password=password) is None:
            raise ValidationError("The current password is incorrect, or there were too many failed attempts.")
        return password


class PasswordView(PasswordChangeView):
    """Changes the password of the signed-in user, which ends their other sessions."""

    template_name = "ingest/password.html"
    form_class = PasswordForm

    def get_form_kwargs(self) -> dict[str, Any]:
        return {**super().get_form_kwargs(), "request": self.request}

    def get_success_url(self) -> str:
        return f"{self.request.path}?changed=yes"

    def get_context_data(self, **kwargs: Any) -> dict[str, Any]:
        is_changed = self.request.method == "GET" and "changed" in self.request.GET
        return {**super().get_context_data(**kwargs), "is_changed": is_changed}

    def form_valid(self, form: PasswordForm) -> HttpResponse:
        with transaction.atomic():
            response: HttpResponse = super().form_valid(form)
            note_password_change(actor_of(self.request, form.user.get_username()))
        return response
