"""Keeps multi-tenancy on in a process that is started without its variable."""

import os
from dataclasses import replace
from typing import Final

from django.conf import settings

from ingest.adapters.db.startup_queries import is_recorded_as_on
from phlareweb.server.config import service_urls
from phlareweb.server.config.env import Environment

MULTITENANCY_VARIABLE: Final = "PHLARE_MULTITENANCY_ENABLED"


def is_switched_off() -> bool:
    """Return whether the operator has set the variable to 0, as opposed to leaving it out."""
    return Environment(os.environ).env_switch(MULTITENANCY_VARIABLE) is False


def keep_multitenancy() -> None:
    """Switch multi-tenancy on if it was on at the last start. Call this before anything reads the setting."""
    if not (settings.INGEST.multitenancy_enabled or is_switched_off()) and is_recorded_as_on("is_multitenant"):
        forbidden = service_urls.blocklist(Environment(os.environ), "PHLARE_RECEIVER_FORBIDDEN_NETWORKS", True)
        settings.INGEST = replace(settings.INGEST, multitenancy_enabled=True, receiver_forbidden_networks=forbidden)
