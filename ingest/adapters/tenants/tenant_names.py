"""Names of all tenants in the relational database: no table has them all."""

from __future__ import annotations

from ingest.models import ApiToken, BlockRecord, Membership, MetricBlockRecord, RuleGroup, Tenant
from ingest.profiles.tenant import DEFAULT_TENANT


def known_tenants() -> frozenset[str]:
    """Return the tenants with profiles, metrics, settings, rules, roles or active tokens. Raises
    django.db.DatabaseError.

    A tenant whose first profiles are still with ingesters alone is not among them.
    """
    named = {DEFAULT_TENANT, *Tenant.objects.values_list("name", flat=True)}
    for rows in (
        ApiToken.objects.filter(revoked_at=None),
        *(model.objects.all() for model in (Membership, RuleGroup, BlockRecord, MetricBlockRecord)),
    ):
        named.update(rows.order_by().values_list("tenant", flat=True).distinct())
    return frozenset(named)
