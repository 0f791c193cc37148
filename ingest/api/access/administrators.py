"""Authorization of ring administration: staff users and holders of the admin token are allowed.

The check applies even when access control is off. See :mod:`ingest.api.access.credentials` for the accepted
credentials.
"""

from django.http import HttpRequest

from ingest.access.types import Principal
from ingest.api.access.credentials import actor_of, audit_denial, principal_of
from ingest.operations.types import Actor
from ingest.profiles.reasons import Reason, Rejection


def administrator_of(request: HttpRequest) -> Actor | Rejection:
    """Return the administrator who sent the request, or a rejection.

    The rejection is ``unauthenticated`` if the credentials are missing or wrong, and ``forbidden`` if the caller is not
    staff.
    """
    principal = principal_of(request)
    if isinstance(principal, Rejection):
        audit_denial(request, principal)
        return principal
    rejection = staff_rejection(principal)
    if rejection is not None:
        audit_denial(request, rejection, principal.name)
        return rejection
    return actor_of(request, principal.name)


def staff_rejection(principal: Principal) -> Rejection | None:
    """Return a ``forbidden`` rejection unless the principal is staff."""
    if principal.is_staff:
        return None
    return Rejection(Reason.FORBIDDEN, f"{principal.name} is not a staff user of this site.")
