"""Whether access control is on after any sequence of starts."""

from collections.abc import Iterator
from itertools import product
from pathlib import Path

import pytest
from django.conf import settings
from django.test import override_settings

from ingest.adapters.db.access_record import record_access, was_access_enabled
from ingest.application.backup import keep_access_control
from ingest.models import AccessRecord
from phlareweb.server.web.access_start import settle_access

pytestmark = pytest.mark.django_db

REFUSED = "refused"
LOCAL = {"BIND": "127.0.0.1", "GRPC_BIND": "127.0.0.1", "GRPC_PORT": 4317, "BEHIND_TLS_PROXY": False}
EXPOSURES = ({"BIND": "0.0.0.0"}, {"GRPC_BIND": "::"}, {"BEHIND_TLS_PROXY": True})


@pytest.fixture(autouse=True)
def _own_settings() -> Iterator[None]:
    with override_settings():
        yield


def start(configured: bool | None, exposure: dict) -> bool | str | None:
    for name, value in {**LOCAL, **exposure, "ACCESS_ENABLED": configured}.items():
        setattr(settings, name, value)
    try:
        settle_access()
    except SystemExit as refusal:
        message = str(refusal)
    else:
        return settings.ACCESS_ENABLED
    assert "PHLARE_ACCESS_ENABLED=1" in message
    assert "PHLARE_ACCESS_ENABLED=0" in message
    return REFUSED


@pytest.mark.parametrize("exposure", EXPOSURES)
def test_no_start_opens_or_closes_a_server_without_being_told(exposure: dict) -> None:
    starts = list(product((None, True, False), ({}, exposure)))
    for history in product(starts, repeat=3):
        AccessRecord.objects.all().delete()
        has_run = was_on = False
        for configured, reach in history:
            if configured is not None:
                expected = configured
            elif was_on or (reach and not has_run):
                expected = True
            else:
                expected = REFUSED if reach else None
            assert start(configured, reach) == expected, history
            has_run, was_on = True, expected is True


def test_a_grpc_address_without_a_port_exposes_nothing() -> None:
    assert start(None, {"GRPC_BIND": "::", "GRPC_PORT": 0}) is None


@pytest.mark.parametrize(
    ("configured", "backed_up", "is_on"),
    [
        (None, "PHLARE_ACCESS_ENABLED=1\n", True),
        (None, "PHLARE_ZONE=a\nPHLARE_ACCESS_ENABLED=' Yes'\n", True),
        (True, "", True),
        (None, "PHLARE_ACCESS_ENABLED=0\n", False),
        (None, "", False),
    ],
)
def test_a_restored_database_from_before_access_control_does_not_switch_it_off(
    tmp_path: Path, configured: bool | None, backed_up: str, is_on: bool
) -> None:
    settings.ACCESS_ENABLED = configured
    (tmp_path / "settings.env").write_text(backed_up)
    record_access(False)
    keep_access_control(tmp_path)
    assert was_access_enabled() is is_on
