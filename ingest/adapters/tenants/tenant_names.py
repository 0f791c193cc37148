"""Collects the names of all tenants from the database. No single table lists them all."""

from ingest.models import ApiToken, BlockRecord, Membership, MetricBlockRecord, RuleGroup, Tenant
from ingest.profiles.tenant import DEFAULT_TENANT


def known_tenants() -> frozenset[str]:
    """Return the tenants that have blocks, settings, rules, roles or active tokens.

    A tenant whose data is still only in ingesters is not included. Raises django.db.DatabaseError.
    """
    named = {DEFAULT_TENANT, *Tenant.objects.values_list("name", flat=True)}
    for rows in (
        ApiToken.objects.filter(revoked_at=None),
        *(model.objects.all() for model in (Membership, RuleGroup, BlockRecord, MetricBlockRecord)),
    ):
        named.update(rows.order_by().values_list("tenant", flat=True).distinct())
    return frozenset(named)
