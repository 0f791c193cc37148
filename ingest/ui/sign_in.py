"""The page where users of this site sign in."""

from __future__ import annotations

from typing import Any

from django.contrib.auth.forms import AuthenticationForm
from django.contrib.auth.views import LoginView

from ingest.api.access.gate import CredentialsNeeded, credentials_needed
from ingest.api.access.middleware import Audience, audience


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
