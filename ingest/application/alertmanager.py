"""Configures and queries the tenants' Alertmanagers on behalf of the API."""

import socket
import time
from typing import Final

from django.conf import settings

from ingest.adapters.alerting import alertmanager_client, alertmanager_records
from ingest.adapters.alerting.alertmanager_client import AlertmanagerResponse
from ingest.alerting.alertmanager.config import AlertmanagerConfig, InvalidConfigError, direct_connections
from ingest.operations.types import Actor
from ingest.querier.types import UnavailableError
from ingest.text.networks import NetworkBlocklist

#: How long to wait for Alertmanager to load a new configuration, and the polling interval.
_TAKEN_SECONDS: Final = 20.0
_POLL_SECONDS: Final = 0.1
_FORBIDDEN_NETWORKS: Final = "PHLARE_RECEIVER_FORBIDDEN_NETWORKS"
_IS_IT_RUN: Final = 'Check that "phlareweb alertmanagers" is running, and read its log.'

# Re-exported for the API, which may not import adapters.
config_of = alertmanager_records.config_of
delete_config = alertmanager_records.delete_config


def load_config(tenant: str, config: AlertmanagerConfig, actor: Actor) -> None:
    """Validate and store a configuration, and wait until Alertmanager has loaded it.

    Raises InvalidConfigError and UnavailableError.
    """
    alertmanager_client.check(settings.INGEST.alertmanager_program, config)
    if blocklist := settings.INGEST.receiver_forbidden_networks:
        _check_connections(config, blocklist)
    alertmanager_records.save_config(tenant, config, actor)
    until = time.monotonic() + _TAKEN_SECONDS
    while (state := alertmanager_records.state_of(tenant)) is not None and state.running != state.digest:
        if time.monotonic() > until:
            raise UnavailableError(f"The configuration is stored, but no Alertmanager has loaded it yet. {_IS_IT_RUN}")
        time.sleep(_POLL_SECONDS)


def _check_connections(config: AlertmanagerConfig, blocklist: NetworkBlocklist) -> None:
    """Raise InvalidConfigError for connections that the proxy in front of Alertmanager cannot check."""
    has_proxy, mail_servers = direct_connections(config)
    if has_proxy:
        raise InvalidConfigError(f"A proxy is not allowed, because it could bypass {_FORBIDDEN_NETWORKS}. Remove it.")
    for server in set(mail_servers):
        try:
            addresses = socket.getaddrinfo(server.rpartition(":")[0].strip("[]") or "localhost", None)
        except (OSError, UnicodeError) as error:
            raise InvalidConfigError(f"The mail server {server[:100]} cannot be resolved: {error}.") from error
        if any(blocklist.blocks(str(address[0])) for *_, address in addresses):
            raise InvalidConfigError(f"The mail server {server[:100]} is in {_FORBIDDEN_NETWORKS}. Use another one.")


def address_of(tenant: str) -> str | None:
    """Return the URL of a tenant's Alertmanager, or None if the tenant has no configuration.

    Raises UnavailableError.
    """
    state = alertmanager_records.state_of(tenant)
    if state is not None and not state.address:
        raise UnavailableError(f"The Alertmanager is not running. {_IS_IT_RUN}")
    return None if state is None else state.address


def proxy_request(tenant: str, method: str, path: str, body: bytes) -> AlertmanagerResponse | None:
    """Send a request to a tenant's Alertmanager.

    Returns None if the tenant has no Alertmanager configuration. Raises UnavailableError.
    """
    address = address_of(tenant)
    return None if address is None else alertmanager_client.request(address, method, path, body or None)
