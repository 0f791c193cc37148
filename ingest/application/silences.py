"""Silences. The database has those that apply to webhooks; a tenant's own Alertmanager gets a copy.

All functions raise UnavailableError.

Silences are stored in the database and copied to the tenant's own Alertmanager. An Alertmanager would report a withheld
alert as resolved, and alerts in an external one have no tenant label to match.
"""

import json
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from django.conf import settings

from ingest.access.types import UNKNOWN
from ingest.adapters.alerting import alertmanager_client, silence_records
from ingest.alerting.rules.silences import Silence, active_silences, matchers_of, silence_request
from ingest.application.alertmanager import address_of
from ingest.clock import unix_ms
from ingest.operations.types import Actor
from ingest.querier.types import UnavailableError

#: Short, because the pages must show alerts even if Alertmanager hangs.
_READ_SECONDS: Final = 3.0


def load_silences(tenant: str) -> Sequence[Silence]:
    """Return the active silences in the database."""
    return silence_records.active(tenant, unix_ms())


def of_alertmanager(tenant: str) -> Sequence[Silence]:
    """Return the active silences of the tenant's own Alertmanager, if it has one."""
    address = _alertmanager(tenant)
    if address is None:
        return ()
    response = alertmanager_client.request(address, "GET", "/api/v2/silences", timeout_seconds=_READ_SECONDS)
    try:
        return active_silences(response.body)
    except ValueError as error:
        raise UnavailableError(f"Could not read Alertmanager's silences (HTTP {response.status}): {error}") from error


def create(tenant: str, labels: Mapping[str, str], duration_ms: int, comment: str, actor: Actor) -> Silence:
    """Silence the alerts that have all of ``labels``. Also raises ValidationError."""
    now_ms, author = unix_ms(), "" if actor.name == UNKNOWN else actor.name
    silence_records.make_room(tenant, now_ms)
    silence = Silence(str(uuid.uuid4()), matchers_of(labels), now_ms + duration_ms, author, comment)
    if address := _alertmanager(tenant):
        response = alertmanager_client.request(address, "POST", "/api/v2/silences", silence_request(silence, now_ms))
        try:
            silence = replace(silence, id=json.loads(response.body)["silenceID"])
        except (ValueError, LookupError, TypeError) as error:
            reason = response.body[:200].decode(errors="replace").strip()
            raise UnavailableError(f"Alertmanager rejected the silence (HTTP {response.status}): {reason}") from error
    silence_records.save(tenant, silence, actor)
    return silence


def expire(tenant: str, silence_id: str, actor: Actor) -> bool:
    """End a silence now, and return whether it existed."""
    existed = silence_records.delete(tenant, silence_id, actor)
    if address := _alertmanager(tenant):
        existed |= alertmanager_client.request(address, "DELETE", f"/api/v2/silence/{silence_id}").status == 200
    return existed


def _alertmanager(tenant: str) -> str | None:
    return address_of(tenant) if settings.INGEST.alertmanager_program else None
