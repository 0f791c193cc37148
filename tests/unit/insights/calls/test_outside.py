"""The matchers for the work outside calls agree with the rule that assigns samples to handlers."""

from itertools import product

from ingest.insights.calls.outside import outside_calls
from ingest.profiles.calls import Handler, handler_of
from ingest.querier.types import Selection


def test_exactly_the_samples_without_a_handler_are_selected() -> None:
    counted = {Handler("task", "job.py"), Handler("route", "/", "GET")}
    matchers = outside_calls(Selection(("tenant",), (), None, 0, 1), counted).matchers
    tasks = (("", ""), ("job.py", ""), ("jobspy", ""), ("Task-1", ""), ("mail", "celery"))
    for route, endpoint, (task, queue) in product(("", "/"), ("", "GET /"), tasks):
        labels = {"route": route, "endpoint": endpoint, "task": task, "queue": queue}
        is_selected = all(matcher.matches(labels[matcher.name]) for matcher in matchers)
        assert is_selected == (handler_of(labels, counted) is None), labels
