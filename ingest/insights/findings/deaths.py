"""Findings about processes that died."""

import math
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import msgspec

from ingest.insights.findings.causes import Cause
from ingest.insights.findings.findings import Condition, Finding, service_page
from ingest.insights.findings.kinds import FindingKind, SymptomKind
from ingest.insights.findings.memory import advise_memory_option
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.thresholds import DEATH_HOURS, LATE_DEATH_MINUTES
from ingest.insights.process_state.deaths import Death, read_deaths, read_last_growth, read_last_memory, read_last_stack
from ingest.insights.process_state.reader import ProcessStateReader, of_service, upload_at
from ingest.insights.process_state.stacks import CodeStack
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.processes import host_of
from ingest.querier.types import Selection
from phlareweb.common.profiles.process_state import DEATHS, OUT_OF_MEMORY, TIMED_OUT
from phlareweb.common.text.units import elapsed, quantity, shown_ns
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE, NS_PER_MS

#: The endings that come from outside, wherever the process happens to be.
_KILLS: Final = (OUT_OF_MEMORY, "signal SIGKILL", "unknown")


def check_deaths(scope: CheckScope, last: CheckResult[None]) -> CheckResult[None]:
    """Return a finding for each service in which a process died lately. It describes the latest death.

    Findings stay until they expire or another process dies, so this usually takes one short query.
    """
    reader, recent = scope.reader, scope.latest(LATE_DEATH_MINUTES * MS_PER_MINUTE)
    start_ms = recent.end_ms - DEATH_HOURS * MS_PER_HOUR
    findings = {finding.subject: finding for finding in last.findings if finding.since_ms > start_ms}
    [rows] = reader.rows(recent, (DEATHS,), (LABEL_SERVICE_NAME,))
    latest_ms = {label_value(row.labels, LABEL_SERVICE_NAME): row.time_ms for row in rows}
    for service, time_ms in latest_ms.items():
        if service not in findings or findings[service].since_ms < time_ms:
            sel = of_service(recent, service)
            longer = replace(sel, start_ms=start_ms)
            if deaths := read_deaths(reader, longer if reader.querier.reads_all_of(longer) else sel):
                findings[service] = _finding(reader, sel, deaths)
    return CheckResult(tuple(findings.values()))


def read_death_cause(reader: ProcessStateReader, sel: Selection, death: Death, stack: CodeStack) -> Cause:
    """Return why a process died, given its last stack.

    If the process was idle when it was killed, the line at which it waited is not reported as the cause.
    """
    host = "" if death.cause == TIMED_OUT else host_of(death.process)  # a timeout is the fault of one call
    is_memory = death.cause == OUT_OF_MEMORY or stack.exception == "MemoryError"
    cause = Cause(site=stack.crash_site, exception=stack.exception, ending=death.cause, host=host, is_memory=is_memory)
    if death.cause not in _KILLS:
        return cause
    if (growth := read_last_growth(reader, sel, death)) is None:
        return cause if death.handler or is_memory else msgspec.structs.replace(cause, site=None)
    lines = read_last_memory(reader, sel, death).lines
    holder = next((site for site, size in lines if site.position and 2 * size >= growth[1] - growth[0]), None)
    return msgspec.structs.replace(cause, site=holder, is_memory=True, memory_bytes=growth)


def _finding(reader: ProcessStateReader, sel: Selection, deaths: Sequence[Death]) -> Finding:
    death, earlier = deaths[0], len(deaths) - 1
    host = host_of(death.process)
    cause = "cause unknown" if death.cause == "unknown" else death.cause
    sentences = [f"A process of {death.service}{f' on {host}' if host else ''} died ({cause})."]
    stack = read_last_stack(reader, sel, death)
    if (line := stack.title) and stack.exception:
        line = f"{stack.exception} in {line}"
        sentences.append(f"It raised {line}.")
    elif stack.is_earlier_sample:
        sentences.append(f"The line of the crash is unknown; the last sample before it was in {line}.")
        line = ""
    elif line:
        sentences.append(f"It was last in {line}{f', serving {death.handler.title}' if death.handler else ''}.")
    origin = msgspec.structs.replace(read_death_cause(reader, sel, death, stack), ending="")  # ``change`` has it
    advice = ""
    if origin.memory_bytes:
        line, sizes = origin.brief_ending, " to ".join(quantity(size, "bytes") for size in origin.memory_bytes)
        sentences.append(f"Its memory had grown from {sizes}.")
        if origin.site is None:
            advice = advise_memory_option(reader.querier, upload_at(sel, death.process, death.time_ms))
    if origin.is_memory:
        for site, size in read_last_memory(reader, sel, death).lines[:1]:
            holder = f"{site.function} ({site.position})"
            sentences += [f"{holder} held {quantity(size, 'bytes')}."] if site.position else []
    period = elapsed(60 * max(1, math.ceil((death.time_ms - deaths[-1].time_ms) / MS_PER_MINUTE)))
    if earlier:
        first = shown_ns(deaths[-1].time_ms * NS_PER_MS)
        sentences.append(f"{earlier} more died in the {period} before, since {first} UTC.")
    return Finding(
        kind=FindingKind.DEATH,
        subject=death.service,
        service=death.service,
        title=f"{len(deaths)} processes died in {period}" if earlier else "A process died",
        change=cause if all(other.cause == death.cause for other in deaths) else f"the last: {cause}",
        cause=line,
        advice=advice,
        condition=Condition(kind=SymptomKind.DYING, cause=origin, last_ms=death.time_ms),
        text=" ".join(sentences),
        path=service_page(death.service, deaths[-1].time_ms - MS_PER_HOUR // 2, tab="deaths"),
        since_ms=death.time_ms,
        size=len(deaths),
        handlers=(death.handler,) if death.handler else (),
    )
