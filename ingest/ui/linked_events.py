"""Finds the run or the death that a link names."""

from collections.abc import Callable, Sequence

from ingest.insights.process_state.deaths import Death
from ingest.insights.process_state.reader import ProcessStateReader, event_selection
from ingest.insights.process_state.runs import ScriptRun
from ingest.querier.types import Selection
from ingest.ui.service_scope import ServiceScope

#: By URL parameter: what it names, and what a page shows without it.
_SUBJECTS = {"run": ("run", "latest"), "base_run": ("baseline run", "previous"), "death": ("death", "latest")}


def linked_event[Event: (ScriptRun, Death)](
    scope: ServiceScope,
    parameter: str,
    listed: Sequence[Event],
    read: Callable[[ProcessStateReader, Selection], Sequence[Event]],
) -> Event | None:
    """Return the event whose id is in a URL parameter, or None if there is none.

    The page gets a notice unless the event is among those that are ``listed`` for its range.
    """
    page, wanted = scope.page, scope.page.given.get(parameter)
    found = next((event for event in listed if event.id == wanted), None)
    if wanted is None or found is not None:
        return found
    instant = event_selection(scope.whole, wanted)
    if instant is not None and page.reader.querier.reads_all_of(instant):
        found = next((event for event in read(page.process_state, instant) if event.id == wanted), None)
    subject, default = _SUBJECTS[parameter]
    if found is not None:
        page.notices.append(f"The {subject} in this link is outside the time range.")
    else:
        instead = f" The {default} one is shown instead." if listed else ""
        page.notices.append(f"The {subject} in this link was not found; it may have expired.{instead}")
    return found
