"""The cause of a trouble. A detector fills it in, and grouping and wording read the same fields."""

from enum import StrEnum

import msgspec

from ingest.insights.findings.briefs import brief_site, brief_sizes
from ingest.insights.process_state.stacks import CodeStack
from ingest.profiles.outcomes import Server, explain_reason
from ingest.text.statements import short_statement
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite


class Wait(StrEnum):
    """Something scarce that calls wait for. The line at which they do so is not at fault."""

    CORE = "a core"  #: on an overloaded or throttled host
    POOL = "a database connection"
    LOOP = "the event loop"


class Cause(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """What is known of a cause. An empty field is unknown, so it never equals that of another cause.

    Strings are untrusted plain text.
    """

    site: CallSite | None = None  #: the line of application code
    call: str = ""  #: the library function or destination that the line calls
    statement: str = ""  #: the SQL that it executes
    exception: str = ""  #: the class that it raises
    ending: str = ""  #: how the call or the process ended otherwise, such as ``HTTP 503`` or ``signal SIGSEGV``
    destination: str = ""  #: has most of the added time or failures; as the profiler names it: ``10.0.0.7:8000``
    reason: str = ""  #: from the profiler's closed vocabulary, such as ``ENOSPC`` or ``HTTP 429``
    server: Server | None = None  #: is to blame; ``reason`` says what it does
    queue: str = ""  #: whose tasks are not run
    wait: Wait | None = None
    outlier: str = ""  #: the host, pod or region to which the trouble is confined, such as ``host web-2``
    release: str = ""  #: the release with which the trouble began
    host: str = ""  #: on which processes died or vanished
    is_memory: bool = False  #: memory runs out
    memory_bytes: tuple[int, int] | None = None  #: how a process grew until it was killed; ``site`` then held the most

    def __post_init__(self) -> None:
        if self.site is not None and not any(self.site):
            msgspec.structs.force_setattr(self, "site", None)

    @classmethod
    def of_failure(cls, site: CallSite | None, frame: str) -> Cause:
        """Return the cause of the failures that have this line and leaf frame."""
        is_exception = all(part.isidentifier() for part in frame.split("."))
        return (
            cls(site=site, exception=frame, is_memory=frame == "MemoryError")
            if is_exception
            else cls(site=site, ending=frame)
        )

    @property
    def operation(self) -> str:
        """What the line raises, executes or calls."""
        return self.exception or self.ending or self.statement or self.call

    @property
    def brief(self) -> str:
        """The line and its operation, for a row of the home page."""
        if self.wait:
            return f"waiting for {self.wait}"
        operation = short_statement(self.statement) if self.statement else self.operation
        return ": ".join(filter(None, (brief_site(self.site), operation, explain_reason(self.reason))))

    @property
    def brief_ending(self) -> str:
        """How and where a process ended."""
        line = CodeStack(site=self.site or NO_SITE).title
        if self.memory_bytes is None:
            return " in ".join(filter(None, (self.operation, line)))
        growth = f"{self.operation} after its memory grew {brief_sizes(*self.memory_bytes)}".lstrip()
        return f"{growth}, allocated in {line}" if line else growth

    def has_line_of(self, other: Cause) -> bool:
        """Return whether both lines are known, and are the same."""
        return self.site is not None and self.site == other.site
