"""``phlareweb tenant``."""

import io

import pytest
from django.core.management import CommandError, call_command

from ingest.models import Tenant
from ingest.profiles.tenant_limits.limit_table import BY_OPTION

pytestmark = pytest.mark.django_db


def run(*arguments: str) -> str:
    out = io.StringIO()
    call_command("tenant", *arguments, stdout=out)
    return out.getvalue()


def test_a_setting_is_set_shown_listed_and_reset() -> None:
    assert "shard-size of team-a is 6; takes effect for writes in 30 s" in run("set", "team-a", "shard-size", "6")
    assert "out-of-order-window of team-a is 10m" in run("set", "team-a", "out-of-order-window", "10m")
    assert "shard-size  6  (override; the default is 0)" in run("show", "team-a")
    assert "team-a  out-of-order-window=10m  shard-size=6" in run("list")
    assert "shard-size of team-a is default" in run("set", "team-a", "shard-size", "default")
    assert Tenant.objects.get(name="team-a").ingestion_tenant_shard_size is None


def test_every_limit_can_be_set_to_its_displayed_value() -> None:
    limits, _, _ = run("show", "team-a").partition("\n\n")
    shown = dict(line.split("  ")[:2] for line in limits.splitlines())
    assert set(shown) == set(BY_OPTION)
    for option, value in shown.items():
        assert f"{option} of team-a is {value}" in run("set", "team-a", option, value)
    assert len(Tenant.objects.get(name="team-a").own_limits()) == len(BY_OPTION)


def test_without_redis_the_settings_are_still_shown(settings, tmp_path) -> None:  # type: ignore[no-untyped-def]
    settings.REDIS_URL = f"unix://{tmp_path / 'absent.sock'}"
    assert "shard: unknown, because Redis is unavailable" in run("show", "team-a")


def test_a_tenant_without_settings_has_the_defaults() -> None:
    assert "out-of-order-window  2h  (default)" in run("show", "anybody")
    assert "0 tenants have overrides" in run("list")


def test_the_history_names_what_was_changed_and_by_whom() -> None:
    run("set", "team-a", "shard-size", "6")
    run("set", "team-b", "shard-size", "9")
    newest, older = run("history").splitlines()
    assert "team-b  shard-size=9  by " in newest
    assert "team-a  shard-size=6  by " in older
    assert run("history", "team-a").splitlines() == [older]


def test_terminal_control_characters_in_a_rule_are_escaped() -> None:
    rule = '- action: drop\n  source_labels: [pod]\n  regex: "\x9b31m"'
    Tenant.objects.create(name="team-a", ingestion_relabeling_rules=rule)
    for shown in (run("show", "team-a"), run("list")):
        assert "\x9b" not in shown
        assert '- action: drop\n  source_labels: [pod]\n  regex: "\\x9b31m"' in shown


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("team-a", "shard-size", "2"), "smaller than the replication factor"),
        (("team-a", "shard-size", "-3"), "Must be from 0 to"),
        (("team-a", "shard-size", "1.000"), "write 1 or 1000"),
        (("team-a", "out-of-order-window", "7"), "has no unit: write 7s, 7m, 7h or 7d"),
        (("team-a", "retention-rules", '{env="staging"} 3'), "Retention rule 1: '3' has no unit"),
        (
            ("team-a", "ingestion-relabeling-rules", "- action: drop\n  regex: Gr\udcf6\udcdfe"),
            "line 2 has the byte F6",
        ),
        (("team-a", "shard-size", "many"), "not a whole number"),
        (("team-a", "out-of-order-window", "soon"), "not a duration"),
        (("team-a", "out-of-order-window", "9999d"), "Must be from 0s to 366d"),
        (("team-a", "max-profile-size-bytes", "big"), "not a size"),
        (("team-a", "max-profile-size-bytes", "0"), "Must be from 1 to 1TiB"),
        (("team-a", "max-profile-size-bytes", "1GiB"), "would not fit into a request"),
        (("team-a", "max-flamegraph-nodes-max", "10"), "exceeds the allowed maximum"),
        (("team/a", "shard-size", "6"), "tenant id contains '/'"),
        (("..", "shard-size", "6"), "must not be '..'"),
        (("team-a:x", "shard-size", "6"), "must not contain a colon"),
    ],
)
def test_an_invalid_setting_is_rejected_with_the_reason(arguments: tuple[str, ...], message: str) -> None:
    with pytest.raises(CommandError, match=message.replace("..", r"\.\.")):
        run("set", *arguments)
    assert not Tenant.objects.exists()
