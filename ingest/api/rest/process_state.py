"""Running calls, deaths of processes and runs of scripts over REST."""

from collections.abc import Callable
from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest import serializers as shapes
from ingest.api.rest.view import ApiView
from ingest.insights.process_state.documents import Document, deaths_document, running_document, runs_document
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.querier.query_log import QueryLog
from ingest.querier.types import Selection
from ingest.wiring import processes
from ingest.wiring.metrics import get_duration_history

_ERRORS = {400: shapes.ErrorResponse, 503: shapes.ErrorResponse}


def _optional(help_text: str) -> serializers.IntegerField:
    return serializers.IntegerField(allow_null=True, help_text=help_text)


class ProcessStateQuery(shapes.SelectorQuery):
    """A range, a selector and the length of the list."""

    limit = serializers.IntegerField(default=20, min_value=1, max_value=1000, help_text="Maximum length of the list.")


class DeathsQuery(ProcessStateQuery):
    """Each death takes several queries, so the list is short."""

    limit = serializers.IntegerField(default=3, min_value=1, max_value=20, help_text="Maximum length of the list.")


class TitledLabelsResponse(serializers.Serializer):
    """A route, a task or a process."""

    title = serializers.CharField()
    labels = serializers.DictField(child=serializers.CharField())


class CodeLineResponse(serializers.Serializer):
    """A line of a function."""

    function = serializers.CharField()
    file = serializers.CharField(help_text="Empty if unknown.")
    line = serializers.IntegerField(help_text="0 if unknown.")


class CodeStackResponse(serializers.Serializer):
    """Where a call or a thread was."""

    line = CodeLineResponse(allow_null=True, help_text="The innermost line of application code, or else of any code.")
    text = serializers.CharField(help_text="The source text of that line, if it was sent.")
    frames = CodeLineResponse(many=True, help_text="Innermost first.")
    is_earlier_sample = serializers.BooleanField(
        help_text="True if the stack of a crash is unknown, and this is the last sample before it."
    )


class LockHoldingResponse(serializers.Serializer):
    """Who holds the lock that a call has been waiting for."""

    holder = serializers.CharField(help_text="A route, a task or a thread of the same process.")
    held_seconds = serializers.IntegerField(help_text="Rounded down to two significant digits.")
    taken_in = serializers.CharField(help_text="The function and line that took the lock. Empty if unknown.")
    now_in = serializers.CharField(help_text="The function and line at which the holder is. Empty if unknown.")


class RunningLineResponse(serializers.Serializer):
    """The running calls at one line. The age, the process and the stack are those of the oldest."""

    calls = serializers.IntegerField()
    age_seconds = serializers.IntegerField()
    process = TitledLabelsResponse()
    pid = serializers.IntegerField(allow_null=True, help_text="For phlare dump, on that host or in that container.")
    lock = LockHoldingResponse(allow_null=True, help_text="Null unless it waits for a lock whose holder is known.")
    stack = CodeStackResponse()


class RunningHandlerResponse(serializers.Serializer):
    """The running calls of a route or task."""

    service = serializers.CharField()
    handler = TitledLabelsResponse()
    is_stream = serializers.BooleanField(help_text="Event streams and WebSockets are never stuck.")
    calls = serializers.IntegerField()
    stuck = serializers.IntegerField(help_text="How many of the calls are stuck.")
    age_seconds = serializers.IntegerField(help_text="Of the oldest call, rounded down to two significant digits.")
    usual_ns = serializers.FloatField(
        allow_null=True, help_text="The longest usual duration. Null without history, or if all calls are young."
    )
    lines = RunningLineResponse(many=True, help_text="Only from the processes with the oldest calls.")


class RunningResponse(shapes.QueryResponse):
    """The calls that were running at the last upload before `at_ms`."""

    at_ms = serializers.IntegerField()
    calls = serializers.IntegerField()
    stuck = serializers.IntegerField()
    running = RunningHandlerResponse(many=True, help_text="Stuck calls first, then the oldest.")


class LastThreadsResponse(serializers.Serializer):
    """The threads that had the same last stack."""

    count = serializers.IntegerField()
    stack = CodeStackResponse()


class InterruptedCallsResponse(serializers.Serializer):
    """Calls that had the same stack when their process died."""

    handler = TitledLabelsResponse()
    calls = serializers.IntegerField()
    age_ns = serializers.IntegerField(help_text="Their mean age.")
    stack = CodeStackResponse()


class MemoryHolderResponse(serializers.Serializer):
    """A line that held memory in the last snapshot."""

    line = CodeLineResponse()
    bytes = serializers.IntegerField()


class DeathResponse(serializers.Serializer):
    """The end of a process that was neither stopped in order nor recycled."""

    id = serializers.CharField()
    time_ms = serializers.IntegerField()
    service = serializers.CharField()
    process = TitledLabelsResponse()
    cause = serializers.CharField(
        help_text="Such as `out of memory`, `signal SIGSEGV`, `exit status 3`, `timed out` or `unknown`."
    )
    exception = serializers.CharField(allow_blank=True, help_text="The class of the exception that ended the process.")
    handler = TitledLabelsResponse(allow_null=True, help_text="The route or task that `stack` belongs to.")
    stack = CodeStackResponse(help_text="Of the thread that crashed, the oldest running call or the main thread.")
    threads = LastThreadsResponse(many=True)
    running_calls = serializers.IntegerField()
    calls = InterruptedCallsResponse(many=True, help_text="Those of the five handlers with the oldest calls.")
    resident_bytes = _optional("As last measured.")
    limit_bytes = _optional("The limit of its cgroup.")
    memory = MemoryHolderResponse(many=True, help_text="Empty unless memory was profiled.")


class DeathsResponse(shapes.QueryResponse):
    """The deaths in the range."""

    count = serializers.IntegerField()
    deaths = DeathResponse(many=True, help_text="Newest first.")


class ScriptRunResponse(serializers.Serializer):
    """One run of a script, with all its processes."""

    id = serializers.CharField()
    service = serializers.CharField()
    script = serializers.CharField()
    process = TitledLabelsResponse()
    start_ms = serializers.IntegerField()
    duration_ns = serializers.IntegerField()
    cpu_ns = serializers.IntegerField()
    queries = _optional("Null if none were counted.")
    peak_bytes = _optional("Null if it was not measured.")
    outcome = serializers.CharField(help_text="The uncaught exception, if any, and the exit status or signal.")
    has_failed = serializers.BooleanField()


class ScriptScheduleResponse(serializers.Serializer):
    """The schedule that a script's runs have followed in the weeks up to the end of the range."""

    service = serializers.CharField()
    script = serializers.CharField()
    interval_ms = serializers.IntegerField()
    due_ms = serializers.IntegerField(help_text="When the run after the last finished one should start.")
    is_overdue = serializers.BooleanField(help_text="Whether two runs are missing.")


class ScriptRunsResponse(shapes.QueryResponse):
    """The runs that ended in the range."""

    count = serializers.IntegerField()
    failed = serializers.IntegerField()
    runs = ScriptRunResponse(many=True, help_text="Newest first.")
    schedules = ScriptScheduleResponse(many=True, help_text="Of the scripts that run regularly.")


class ProcessStateView(ApiView):
    """Returns a document about a selection."""

    takes_partial = False  # a missing upload would show calls that have ended, or hide a death

    def respond(
        self, query: dict[str, Any], read: Callable[[ProcessStateReader, Selection, int], Document]
    ) -> HttpResponse:
        """Return the document that ``read`` builds for a validated query."""
        log, sel = QueryLog(), Selection(self.tenants(), query["matchers"], None, *query["range_ms"])
        document = read(ProcessStateReader(processes.get_querier(), log.value), sel, query["limit"])
        return self.result_response(log.result(None), **document)


class RunningView(ProcessStateView):
    """Running calls."""

    @extend_schema(operation_id="running", parameters=[ProcessStateQuery], responses={200: RunningResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List the calls that are running at the end of the range, by route or task, with their ages and stacks."""
        return self.respond(
            self.read_query(ProcessStateQuery),
            lambda reader, sel, limit: running_document(reader, get_duration_history(), sel, limit),
        )


class DeathsView(ProcessStateView):
    """Deaths of processes."""

    @extend_schema(operation_id="deaths", parameters=[DeathsQuery], responses={200: DeathsResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List the processes that crashed or were killed, with their last stacks, running calls and memory."""
        return self.respond(self.read_query(DeathsQuery), deaths_document)


class RunsView(ProcessStateView):
    """Runs of scripts."""

    @extend_schema(operation_id="runs", parameters=[ProcessStateQuery], responses={200: ScriptRunsResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List the runs of programs that serve no calls, with their costs and outcomes."""
        return self.respond(self.read_query(ProcessStateQuery), runs_document)
