"""Whether access control and multi-tenancy are on after any sequence of starts."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import product
from pathlib import Path

import pytest
from django.conf import settings
from django.test import override_settings

from ingest.adapters.db.access_record import record_access, record_multitenancy
from ingest.application.backup import keep_modes, modes_in_force
from ingest.models import AccessRecord
from phlareweb.server.config.multitenancy import MULTITENANCY_VARIABLE, keep_multitenancy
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


def test_multitenancy_stays_on_until_it_is_switched_off(monkeypatch: pytest.MonkeyPatch) -> None:
    usual = settings.INGEST
    for history in product(("", "1", "0"), repeat=3):
        AccessRecord.objects.all().delete()
        was_on = False
        for value in history:
            monkeypatch.setenv(MULTITENANCY_VARIABLE, value)
            settings.INGEST = replace(usual, multitenancy_enabled=value == "1")
            keep_multitenancy()
            start(None, {})
            assert settings.INGEST.multitenancy_enabled is (value == "1" if value else was_on), history
            was_on = settings.INGEST.multitenancy_enabled
            assert bool(settings.INGEST.receiver_forbidden_networks) is (was_on and not value), history


#: By its column in the record: the variable of a mode, and the function that records it.
MODES = {
    "is_enabled": ("PHLARE_ACCESS_ENABLED", record_access),
    "is_multitenant": (MULTITENANCY_VARIABLE, record_multitenancy),
}


def test_every_recorded_mode_is_tested() -> None:
    assert {field.name for field in AccessRecord._meta.fields} == {"id", *MODES}


@pytest.mark.parametrize("column", MODES)
@pytest.mark.parametrize(
    ("evidence", "backed_up", "is_on"),
    [
        ("", "{}=1\n", True),
        ("", "PHLARE_ZONE=a\n{}=' Yes'\n", True),
        ("variable", "", True),
        ("replaced database", "", True),
        ("", "{}=0\n", False),
        ("", "", False),
    ],
)
def test_a_restored_database_from_before_a_mode_does_not_switch_it_off(
    tmp_path: Path, column: str, evidence: str, backed_up: str, is_on: bool
) -> None:
    variable, record = MODES[column]
    settings.ACCESS_ENABLED = (evidence, column) == ("variable", "is_enabled") or None
    settings.INGEST = replace(
        settings.INGEST, multitenancy_enabled=(evidence, column) == ("variable", "is_multitenant")
    )
    (tmp_path / "settings.env").write_text(backed_up.format(variable))
    record_access(False)
    record(evidence == "replaced database")

    in_force = modes_in_force()
    record(False)
    keep_modes(tmp_path, in_force)

    assert AccessRecord.objects.values(*MODES).get() == {**dict.fromkeys(MODES, False), column: is_on}
