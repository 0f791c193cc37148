"""Selects the work outside calls: samples that belong to no route or task, such as those of a consumer's thread."""

from collections.abc import Iterable
from dataclasses import replace

from ingest.profiles.calls import LABEL_ENDPOINT, LABEL_QUEUE, LABEL_ROUTE, LABEL_TASK, Handler
from ingest.profiles.labels.selector import Matcher, none_of
from ingest.querier.types import Selection


def outside_calls(sel: Selection, counted: Iterable[Handler]) -> Selection:
    """Narrow a selection to the samples for which ``handler_of`` returns None, given the ``counted`` handlers."""
    unlabelled = (Matcher(name, "=", "") for name in (LABEL_ROUTE, LABEL_ENDPOINT, LABEL_QUEUE))
    # Any other value of this label is the name of an asyncio task.
    tasks = {handler.name for handler in counted if handler.label == LABEL_TASK}
    return replace(sel, matchers=(*sel.matchers, *unlabelled, *none_of(LABEL_TASK, tasks)))
