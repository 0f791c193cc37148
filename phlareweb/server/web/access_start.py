"""Settles ``settings.ACCESS_ENABLED`` when a web process starts; see :mod:`ingest.access.access_control`.

A server that was open does not choose for its operator when it becomes reachable: requiring tokens would reject its
agents' pushes, and staying open would publish its data. It refuses to start.
"""

import sys
from collections.abc import Collection

import structlog
from django.conf import settings
from django.db import DatabaseError, connection

from ingest.access.access_control import UndecidedAccessError, decide_access
from ingest.adapters.db.access_record import record_access, record_multitenancy, was_access_enabled
from phlareweb.server.config.access_settings import exposure_of
from phlareweb.server.config.multitenancy import is_switched_off

log = structlog.get_logger(__name__)

HOW_TO_GET_IN = (
    "Create an account with `phlareweb createsuperuser`, and a token for agents with "
    "`phlareweb tokens create anonymous --name agents --scope push`. In a container, run them with `docker exec -it` "
    "or `kubectl exec -it`."
)


def access_for(configured: bool | None, binds: Collection[str]) -> bool | None:
    """Return the value of ``ACCESS_ENABLED`` for a server that listens on ``binds``. Exits if the operator must choose.

    An unavailable database counts as a new one. Neither result for a new installation lets a stranger in.
    """
    try:
        was_enabled = was_access_enabled() if configured is None else None
    except DatabaseError:
        was_enabled = None
    finally:
        connection.close()
    try:
        return decide_access(configured, was_enabled, exposure_of(binds, settings.BEHIND_TLS_PROXY))
    except UndecidedAccessError as error:
        sys.exit(str(error))


def settle_access() -> None:
    """Decide whether access control is on in this process, and log it. Store the modes for the next start."""
    configured = settings.ACCESS_ENABLED
    binds = {settings.BIND, *([settings.GRPC_BIND] if settings.GRPC_PORT else [])}
    settings.ACCESS_ENABLED = access_for(configured, binds)
    try:
        # Only the operator's choice may replace a stored "on".
        if configured is not None or was_access_enabled() is None:
            record_access(bool(settings.ACCESS_ENABLED))
        if settings.INGEST.multitenancy_enabled or is_switched_off():
            record_multitenancy(settings.INGEST.multitenancy_enabled)
    except DatabaseError as error:
        log.warning("access_control_not_recorded", error=str(error))
    finally:
        connection.close()
    if settings.ACCESS_ENABLED:
        log.info("access_control_on", hint=HOW_TO_GET_IN)
    elif settings.ACCESS_ENABLED is False:
        log.warning("access_control_off", problem="Every client that reaches the server can read and change all data.")
