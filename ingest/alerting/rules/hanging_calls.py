"""Stops the alert form's duration and failure alerts from resolving while calls hang.

Their metrics cover finished calls, so they improve or disappear when calls stop finishing. The stored expression is
left alone, and only it can start an alert. A second expression, derived here, says which alerts must not end.
"""

import re
from collections.abc import Mapping
from typing import Final

from ingest.alerting.rules.groups import Rule
from ingest.profiles.calls import LABEL_CALL_KIND, LABEL_METHOD, LABEL_ROUTE, LABEL_TASK, LABEL_VARIANT
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher, selector_text
from ingest.promql.parser import parse
from ingest.promql.syntax import conditions, selectors
from ingest.scheduling.bounded_cache import bounded_cache
from phlareweb.common.profiles.call_types import WALL_TIME

#: The label by which the rules of the alert form (static/phlare/pages/alerts/alert_presets.js) name what they measure.
MEASURE_LABEL: Final = "phlare_measure"
_HANDLER_LABELS: Final = (LABEL_SERVICE_NAME, LABEL_ROUTE, LABEL_TASK, LABEL_METHOD, LABEL_VARIANT)
_MATCHER: Final = r'\w+!?="(?:[^"\\]|\\.)*"'
_COMPARISON: Final = rf"(?:\{{(?:{_MATCHER}(?:, ?{_MATCHER})*)?\}})? > (?P<threshold>\d+(?:\.\d+)?(?:e-\d+)?)"
#: The expressions that the form writes, by the value of ``MEASURE_LABEL``.
_FORM_EXPRESSIONS: Final = {
    "duration": re.compile(f"profile_call_duration_seconds{_COMPARISON}"),
    "failures": re.compile(f"profile_call_failure_ratio{_COMPARISON}"),
    "queue": re.compile(f"profile_call_queue_seconds{_COMPARISON}"),
}
#: The share of the calls that exceed each quantile of the form.
_TAILS: Final = {"0.5": 0.5, "0.95": 0.05, "0.99": 0.01}


@bounded_cache(16 << 20)
def hanging_expression(rule: Rule) -> str:
    """Return PromQL for the routes and tasks whose alerts must stay active, or "" if the form did not write the rule.

    These are the handlers whose stuck calls alone would break the rule's threshold, and those that have running calls
    but finished none in five minutes. In profiles without running calls, sampled wall time shows them.
    """
    pattern = _FORM_EXPRESSIONS.get(measure := dict(rule.labels).get(MEASURE_LABEL, ""))
    if pattern is None or (form := pattern.fullmatch(rule.expr)) is None:
        return ""
    [selector] = selectors(parse(rule.expr))
    [matchers] = conditions(selector)
    quantile = next((matcher.value for matcher in matchers if matcher.name == "quantile"), "")
    scope = [matcher for matcher in matchers if matcher.name not in (METRIC_NAME_LABEL, "quantile")]
    share = float(form["threshold"]) if measure == "failures" else _TAILS.get(quantile, 0.5)
    stuck, finished = (f"profile_{state}_calls{selector_text(scope)}" for state in ("stuck", "finished"))
    ordinary = [*scope, Matcher(LABEL_CALL_KIND, "=", "")]
    wall = selector_text([*ordinary, Matcher("profile_type", "=", WALL_TIME.id)])
    running = (
        f"profile_running_calls{selector_text(ordinary)} > 0"
        f" or sum by ({', '.join(_HANDLER_LABELS)}) (profile_value{wall}) > 0"
    )
    return f"{stuck} / ({stuck} + {finished}) > {share!r} or ({running}) unless {finished}"


def handler_key(labels: Mapping[str, str]) -> tuple[str, ...]:
    """Return the label values that an alert shares with its series of :func:`hanging_expression`."""
    return tuple(labels.get(name, "") for name in _HANDLER_LABELS)
