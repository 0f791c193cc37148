"""Stores rule groups and evaluates single expressions, for the API, the pages and the workers."""

from django.conf import settings

from ingest.adapters.alerting import rule_records
from ingest.alerting.rules.evaluation import RetryLaterError
from ingest.promql.evaluate import Evaluator, Range, Value
from ingest.promql.nodes import Expression
from ingest.promql.parser import parse
from ingest.promql.series import QueryError, SeriesSource
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.wiring import processes
from ingest.wiring.metrics import get_metrics, get_promql_settings
from ring.errors import NotReadyError

#: How long an expression may wait for the ring.
_RING_SECONDS = 10
# Re-exported for the API, which may not import adapters.
groups_of = rule_records.groups_of
save_groups = rule_records.save_groups
delete_groups = rule_records.delete_groups
StaleGroupError = rule_records.StaleGroupError


def shown_tenant(tenant: str) -> str:
    """Return the tenant name to use in links, which is empty in single-tenant mode."""
    return tenant if settings.INGEST.multitenancy_enabled else ""


def expression_result(tenant: str, expr: str, when: Range) -> Value:
    """Return the result of an expression. Raises QueryError and RetryLaterError."""
    return evaluate_expression(tenant, get_metrics((tenant,)), parse(expr), when)


def evaluate_expression(tenant: str, source: SeriesSource, expression: Expression, when: Range) -> Value:
    try:
        processes.get_ring().wait_until_ready(_RING_SECONDS)
        return Evaluator(source, when, get_promql_settings((tenant,))).evaluate(expression)
    except QueryRejectedError as error:
        raise QueryError(error.rejection.message) from error
    except (NotReadyError, UnavailableError) as error:
        raise RetryLaterError(str(error)) from error
