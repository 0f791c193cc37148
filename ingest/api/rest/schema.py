"""OpenAPI schema parts shared by all REST views: security schemes and error responses."""

import re
from typing import Any, Final

from django.conf import settings
from drf_spectacular.openapi import AutoSchema

from ingest.api.access.middleware import Audience, audience_of

#: The authentication methods that :mod:`ingest.api.access.credentials` accepts.
SECURITY_SCHEMES: Final[dict[str, Any]] = {
    "token": {
        "type": "http",
        "scheme": "bearer",
        "description": "API token of a tenant. The token's scopes determine which requests are allowed.",
    },
    "basic": {
        "type": "http",
        "scheme": "basic",
        "description": "Name and password of a user. Alternatively, any name with an API token as its password.",
    },
    "session": {
        "type": "apiKey",
        "in": "cookie",
        "name": settings.SESSION_COOKIE_NAME,
        "description": "Session of a signed-in user. Requests other than GET also require the header `X-CSRFToken`.",
    },
    "adminToken": {
        "type": "http",
        "scheme": "bearer",
        "description": "The admin token (the file `admin_token` in the data directory). It permits everything.",
    },
}


class ApiSchema(AutoSchema):
    """Describes one operation."""

    view: Any

    def get_auth(self) -> list[dict[str, list[str]]]:
        """Return the operation's alternative security requirements. An empty requirement makes credentials optional."""
        allowed = audience_of(type(self.view))
        if allowed is Audience.EVERYBODY:
            return [{}]
        schemes: list[dict[str, list[str]]] = [
            {name: []} for name in SECURITY_SCHEMES if name != "token" or allowed is not Audience.STAFF
        ]
        return schemes if settings.ACCESS_ENABLED or self.view.always_authenticates else [*schemes, {}]

    def get_serializer_name(self, serializer: Any, direction: Any) -> str:
        """Return the schema name. Response schemas end in ``Answer``: generated clients depend on the
        released names.
        """
        return re.sub(r"Response$", "Answer", super().get_serializer_name(serializer, direction))

    def _get_response_bodies(self, direction: Any = "response") -> Any:
        bodies = super()._get_response_bodies(direction)
        errors: Any = self._get_response_for_code(self.view.error_response, "4XX")  # type: ignore[no-untyped-call]
        return {**bodies, "4XX": errors, "5XX": errors}
