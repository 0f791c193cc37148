"""The running calls, deaths and runs of a selection as JSON documents, for the REST API, ``phlare`` and MCP."""

from dataclasses import asdict, replace
from typing import Any

from ingest.insights.calls.kinds import CallKind
from ingest.insights.process_state.deaths import DeathReport, read_death_report, read_deaths
from ingest.insights.process_state.history import DurationHistory
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.process_state.running import RunningCalls, read_running, with_lines
from ingest.insights.process_state.runs import ScriptRun, read_runs
from ingest.insights.process_state.schedules import learn_schedule, read_job_runs
from ingest.insights.process_state.stacks import CodeStack
from ingest.profiles.calls import LABEL_CALL_KIND, Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.processes import process_title
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError
from phlareweb.common.profiles.call_sites import NO_SITE

Document = dict[str, Any]


def running_document(reader: ProcessStateReader, history: DurationHistory, sel: Selection, limit: int) -> Document:
    """Describe the calls that were running at the end of the selection, for at most ``limit`` handlers."""
    running = read_running(reader, history, sel)
    return {
        "at_ms": sel.until_ms,
        "calls": sum(calls.calls for calls in running),
        "stuck": sum(calls.stuck for calls in running),
        "running": [_running(calls) for calls in with_lines(reader, sel, running[:limit])],
    }


def deaths_document(reader: ProcessStateReader, sel: Selection, limit: int) -> Document:
    """Count the deaths in the selection, and describe the latest ``limit``."""
    deaths = read_deaths(reader, sel)
    return {"count": len(deaths), "deaths": [_death(read_death_report(reader, sel, death)) for death in deaths[:limit]]}


def runs_document(reader: ProcessStateReader, sel: Selection, limit: int) -> Document:
    """Count the runs that ended in the selection, and describe the latest ``limit``."""
    runs = read_runs(reader, sel)
    return {
        "count": len(runs),
        "failed": sum(bool(run.failure) for run in runs),
        "runs": [*map(_run, runs[:limit])],
        "schedules": schedule_documents(reader, sel)[:limit],
    }


def schedule_documents(reader: ProcessStateReader, sel: Selection) -> list[Document]:
    """Describe the schedules of the selected scripts, the earliest due time first. This reads weeks, in one query."""
    of_runs = replace(sel, matchers=(*sel.matchers, Matcher(LABEL_CALL_KIND, "=", CallKind.RUN.value)))
    try:
        jobs = read_job_runs(ProcessStateReader(reader.querier), of_runs)
    except QueryRejectedError, UnavailableError:  # trouble with older data must not hide the runs of the range
        return []
    documents: list[Document] = [
        {
            "service": service,
            "script": script,
            "interval_ms": schedule.interval_ms,
            "due_ms": schedule.due_ms,
            "is_overdue": schedule.overdue_ms() <= sel.end_ms,
        }
        for (service, script), runs in jobs.items()
        if (schedule := learn_schedule(runs))
    ]
    return sorted(documents, key=lambda document: document["due_ms"])


def _running(calls: RunningCalls) -> Document:
    return {
        "service": calls.service,
        "handler": _handler(calls.handler),
        "is_stream": calls.oldest.is_stream,
        "calls": calls.calls,
        "stuck": calls.stuck,
        "age_seconds": calls.oldest.age_seconds,
        "usual_ns": calls.limit.usual_ns,
        "lines": [
            {
                "calls": line.calls,
                "age_seconds": line.age_seconds,
                "process": _process(line.process),
                "pid": line.notes.pid,
                "lock": line.notes.lock and asdict(line.notes.lock),
                "stack": _stack(line.stack),
            }
            for line in calls.lines
        ],
    }


def _death(report: DeathReport) -> Document:
    death, memory = report.death, report.memory
    return {
        "id": death.id,
        "time_ms": death.time_ms,
        "service": death.service,
        "process": _process(death.process),
        "cause": death.cause,
        "exception": report.stack.exception,
        "handler": death.handler and _handler(death.handler),
        "stack": _stack(report.stack),
        "threads": [{"count": count, "stack": _stack(stack)} for stack, count in report.threads],
        "running_calls": report.running_calls,
        "calls": [
            {"handler": _handler(handler), "calls": calls, "age_ns": age_ns, "stack": _stack(stack)}
            for handler, stack, calls, age_ns in report.calls
        ],
        "resident_bytes": memory.resident,
        "limit_bytes": memory.limit,
        "memory": [{"line": site._asdict(), "bytes": size} for site, size in memory.lines],
    }


def _run(run: ScriptRun) -> Document:
    return {
        "id": run.id,
        "service": label_value(run.labels, LABEL_SERVICE_NAME),
        "script": run.script,
        "process": _process(run.labels),
        "start_ms": run.start_ms,
        "duration_ns": run.duration_ns,
        "cpu_ns": run.cpu_ns,
        "queries": run.queries or None,
        "peak_bytes": run.peak_bytes or None,
        "outcome": run.outcome,
        "has_failed": bool(run.failure),
    }


def _handler(handler: Handler) -> Document:
    return {"title": handler.title, "labels": handler.labels}


def _process(labels: Labels) -> Document:
    return {"title": process_title(labels), "labels": dict(labels)}


def _stack(stack: CodeStack) -> Document:
    line = None if stack.site == NO_SITE else stack.site._asdict()
    return {
        "line": line,
        "text": stack.text,
        "frames": [frame._asdict() for frame in stack.frames],
        "is_earlier_sample": stack.is_earlier_sample,
    }
