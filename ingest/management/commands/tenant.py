"""``phlareweb tenant``: shows and changes tenant settings, and removes tenants."""

from argparse import ArgumentParser
from contextlib import suppress
from dataclasses import replace
from typing import Any

import redis
from django.conf import settings
from django.core.exceptions import ValidationError
from django.core.management.base import CommandError
from django.db import DatabaseError, transaction

from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.tenants.tenant_records import PROPAGATION, SHARD_SIZE, save_tenant
from ingest.maintenance.retention.preview import RETENTION_LIMITS
from ingest.management.examples import CommandWithExamples
from ingest.management.operator_name import operator_name
from ingest.management.tenant_prompt import add_yes, confirm_if_new, confirm_loss, is_interactive
from ingest.management.typed_options import whole_number
from ingest.models import Tenant, TenantChange, column_value
from ingest.profiles.tenant_limits.limit_table import (
    BY_COLUMN,
    BY_OPTION,
    LIMIT_TABLE,
    InvalidLimit,
    LimitInfo,
    format_limit,
    parse_limit,
)
from phlareweb.cli.output import printable
from ring.config import RingConfig
from ring.core.hashring import Snapshot
from ring.core.shard_report import shard_report
from ring.errors import NotReadyError
from ring.redis_store import RedisRingStore
lazy from ingest.application.retention import retention_effect
lazy from ingest.wiring.processes import get_ring

_RING_SECONDS = 3
_DEFAULT = "default"
#: The timeout for reading the ring from Redis.
_TIMEOUT_SECONDS = 5.0

_EXAMPLES = """
A change takes effect in all processes within seconds. A new shard size applies to writes after 30 seconds.
Queries also read the ingesters of the previous shard for as long as those may have the tenant's data.

examples:
  phlareweb tenant list
  phlareweb tenant show team-a
  phlareweb tenant set team-a shard-size 6
  phlareweb tenant set team-a out-of-order-window 10m
  phlareweb tenant set team-a max-profile-size-bytes 8MiB
  phlareweb tenant set team-a shard-size default
  phlareweb tenant history team-a
  phlareweb tenant remove team-a --dry-run
"""


class Command(CommandWithExamples):
    """Lists, shows and changes tenant settings, and shows their history."""

    help = "Show and change the settings of individual tenants, or remove one. Without overrides, the defaults apply."
    requires_system_checks = ("phlare",)  # the other checks import the whole web application
    examples = _EXAMPLES

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the actions."""
        actions = parser.add_subparsers(dest="action", required=True)
        actions.add_parser("list", help="list the tenants with overrides")
        show = actions.add_parser(
            "show", help="show a tenant's settings, marking the overridden ones, and its shuffle shard"
        )
        show.add_argument("tenant", help="id of the tenant, as sent in requests")
        change = actions.add_parser("set", help="change one setting of a tenant")
        change.add_argument("tenant", help="id of the tenant, as sent in requests")
        change.add_argument(
            "setting", choices=list(BY_OPTION), metavar="setting", help="what to change: " + ", ".join(BY_OPTION)
        )
        change.add_argument(
            "value",
            help=(
                "a number, a size such as 64MiB or a duration such as 90s, 10m or 7d, as printed by `tenant "
                f"show`; `{_DEFAULT}` removes the override"
            ),
        )
        add_yes(change)
        history = actions.add_parser("history", help="list the changes, newest first")
        history.add_argument("tenant", nargs="?", help="list only the changes of this tenant")
        history.add_argument("--limit", type=whole_number, default=50, help="maximum number of entries (default: 50)")
        remove = actions.add_parser("remove", help="delete a tenant with all its data; this cannot be undone")
        remove.add_argument("tenant", help="id of the tenant, as sent in requests")
        remove.add_argument("--dry-run", action="store_true", help="only show what would be deleted")
        remove.add_argument("--yes", action="store_true", help="remove it without confirmation")

    def handle(self, *args: Any, **options: Any) -> None:
        """Run the action."""
        try:
            match options["action"]:
                case "list":
                    self._list()
                case "show":
                    self._show(options["tenant"])
                case "set":
                    self._set(options)
                case "history":
                    self._history(options["tenant"], options["limit"])
                case "remove":
                    from ingest.management.tenant_removal import run_removal  # loads the storage engine

                    run_removal(options["tenant"], options["dry_run"], options["yes"], self._print)
        except DatabaseError as error:
            raise CommandError(f"The database is unavailable: {error}") from error

    def _print(self, text: str) -> None:
        """Print untrusted text with control characters escaped. Newlines are preserved for multi-line rules."""
        self.stdout.write(printable(text, keep="\n"))

    def _list(self) -> None:
        for tenant in Tenant.objects.all():
            own = tenant.own_limits()
            shown = [f"{info.option}={format_limit(info, own[info.name])}" for info in LIMIT_TABLE if info.name in own]
            self._print(f"{tenant.name}  " + "  ".join(shown))
        self._print(f"{Tenant.objects.count()} tenants have overrides")

    def _show(self, name: str) -> None:
        tenant = Tenant.objects.filter(name=name).first() or _validate(Tenant(name=name))
        own = tenant.own_limits()
        for info in LIMIT_TABLE:
            default = format_limit(info, info.value_in(settings.LIMITS))
            if info.name in own:
                self._print(
                    f"{info.option}  {format_limit(info, own[info.name])}  (override; the default is {default})"
                )
            else:
                self._print(f"{info.option}  {default}  (default)")

        self._show_shard(name, int(own.get(SHARD_SIZE, settings.LIMITS.ingestion_tenant_shard_size)))

    def _show_shard(self, name: str, size: int) -> None:
        """Print the ingesters in the tenant's shard.

        ``size`` is the shard size to use, even if that size has not taken effect yet.
        """
        config: RingConfig = settings.RING
        client = redis_client(settings.REDIS_URL, _TIMEOUT_SECONDS, _TIMEOUT_SECONDS)
        try:
            snapshot = Snapshot(RedisRingStore(client, config.name).load().view.ring, config.rules)
        except (redis.RedisError, OSError) as error:
            self._print(f"\nshard: unknown, because Redis is unavailable: {error}")
            return
        finally:
            client.close()
        report = shard_report(snapshot, name, size)
        self._print(f"\nshard: {', '.join(report.members) or 'none'}")
        for reason in report.reasons:
            self._print(f"  {reason}")

    def _set(self, options: dict[str, Any]) -> None:
        name, setting, text = options["tenant"], options["setting"], options["value"]
        info = BY_OPTION[setting]
        value = None if text == _DEFAULT else parse_limit(info, text)
        if isinstance(value, InvalidLimit):
            raise CommandError(value.message)
        confirm_if_new(name, options)
        if info in RETENTION_LIMITS and is_interactive(options):
            limits = replace(settings.LIMITS, **_changed(Tenant.objects, name, info, value).own_limits())
            with suppress(NotReadyError):  # the preview then says that profiles could not be counted
                get_ring().wait_until_ready(_RING_SECONDS)
            if (effect := retention_effect(name, limits)).deletes_something:
                confirm_loss(effect.sentences)
        with transaction.atomic():  # the row is read after the prompts, so that no change made meanwhile is undone
            save_tenant(_changed(Tenant.objects.select_for_update(), name, info, value), operator_name())
        when = f"; takes effect for writes in {PROPAGATION.total_seconds():.0f} s" if info.name == SHARD_SIZE else ""
        self._print(f"{setting} of {name} is {_DEFAULT if value is None else format_limit(info, value)}{when}")

    def _history(self, name: str | None, limit: int) -> None:
        changes = TenantChange.objects.filter(tenant=name) if name else TenantChange.objects.all()
        for change in changes[: max(1, limit)]:
            self._print(
                f"{change.changed_at:%Y-%m-%dT%H:%M:%SZ}  {change.tenant or '(default)'}  "
                f"{_format_change(change)}  by {change.changed_by}"
            )


def _changed(rows: Any, name: str, info: LimitInfo, value: int | str | None) -> Tenant:
    """Return a tenant's row with one setting changed, without saving it."""
    tenant = rows.filter(name=name).first() or Tenant(name=name)
    setattr(tenant, info.column, column_value(info, value))
    return _validate(tenant)


def _validate(tenant: Tenant) -> Tenant:
    try:
        tenant.full_clean(validate_unique=tenant.pk is None)
    except ValidationError as error:
        raise CommandError(" ".join(error.messages)) from error
    return tenant


def _format_change(change: TenantChange) -> str:
    info = BY_COLUMN.get(change.setting)
    value = change.text if change.value is None else change.value
    if info is None:  # a setting that this version does not know
        return f"{change.setting}={value}"
    return f"{info.option}={_DEFAULT if value is None else format_limit(info, value)}"
