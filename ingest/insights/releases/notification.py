"""Sends a notification about each new release, once there are enough profiles to judge it."""

from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol

from ingest.insights.releases.analysis.comparison import Comparison
from ingest.insights.releases.analysis.documents import function_document, handler_document
from ingest.insights.releases.analysis.summary import caveat, sentence
from ingest.insights.releases.detection import Release, Releases
from ingest.insights.releases.status import ReleaseStatus, release_status
from ingest.insights.releases.verdicts import SMALLEST_CHANGE, ReleaseVerdicts
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from ingest.text.chat_text import Escape
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE

#: How far back to look for releases. A release that still has too few profiles after this long is never reported.
LOOK_BACK_MS: Final = 6 * 60 * MS_PER_MINUTE
#: Warm-up time before a release is evaluated.
WARM_UP_MS: Final = 30 * MS_PER_MINUTE
#: Maximum number of functions per notification.
_MAX_FINDINGS: Final = 5

Message = Mapping[str, Any]


class ReleaseOutbox(Protocol):
    """Stores which releases have been reported. All methods may raise UnavailableError."""

    def is_sent(self, tenant: str, release: Release) -> bool:
        """Return whether a message about the release was sent."""

    def try_lease(self, tenant: str, release: Release) -> bool:
        """Return whether this worker may send the message now. False if another one is sending it, or has sent it."""

    def record_sent(self, tenant: str, release: Release) -> None:
        """Record that the release was reported. The record must be retained for longer than ``LOOK_BACK_MS``."""


class ReleaseWatch:
    """Sends the verdict on each new release."""

    def __init__(
        self,
        querier: Querier,
        verdicts: ReleaseVerdicts,
        releases: Releases,
        outbox: ReleaseOutbox,
        send: Callable[[Message], bool],
        escape: Escape,
        now_ms: Callable[[], int],
    ) -> None:
        """Create the watcher.

        ``send`` delivers a message and returns whether delivery succeeded. A later run retries a message that failed.
        ``escape`` escapes names for the receiver's markup language.
        """
        self._querier = querier
        self._verdicts = verdicts
        self._releases = releases
        self._outbox = outbox
        self._send = send
        self._escape = escape
        self._now_ms = now_ms

    def check(self, tenant: str, label: str) -> None:
        """Send notifications for a tenant's new releases, which are identified by the values of ``label``.

        Raises QueryRejectedError and UnavailableError.
        """
        now_ms = self._now_ms()
        start_ms = now_ms - LOOK_BACK_MS
        for kind in self._querier.profile_types((tenant,), start_ms, now_ms).value:
            if not kind.is_cpu_time:
                continue
            every = Selection((tenant,), (), kind, start_ms, now_ms)
            for release in self._releases.of(every, label).value:
                if now_ms - release.first_seen_ms >= WARM_UP_MS and not self._outbox.is_sent(tenant, release):
                    self._notify(every, release, label)

    def _notify(self, every: Selection, release: Release, label: str) -> None:
        assert every.profile_type is not None
        before, after = (
            Selection(
                every.tenants,
                (Matcher(LABEL_SERVICE_NAME, "=", release.service_name), Matcher(label, "=", value)),
                every.profile_type,
                every.start_ms,
                every.end_ms,
            )
            for value in (release.before, release.value)
        )
        # The first hours of a quiet service may have too few profiles.
        verdicts, deploy = self._verdicts, (before, after, release.first_seen_ms)
        if (verdict := verdicts.current(*deploy) or verdicts.judge(*deploy)) is None:
            return
        tenant, status = every.tenants[0], release_status(self._querier, every, label, release)
        message = message_of(tenant, release, status, verdict.comparison, every.profile_type, self._escape)
        if self._outbox.try_lease(tenant, release) and self._send(message):
            self._outbox.record_sent(tenant, release)


def message_of(
    tenant: str, release: Release, status: ReleaseStatus, found: Comparison, profile_type: ProfileType, escape: Escape
) -> Message:
    """Build the notification. Chat services display its ``text`` field, so names in that field are escaped."""
    service, version, before = map(escape, (release.service_name, release.value, release.before))
    summary = sentence(found, profile_type, SMALLEST_CHANGE, escape=escape)
    unjudged = f" {caveat(found, escape)}".rstrip() if found.not_compared or found.why_unsure else ""
    note = " (no longer running)" if status.is_withdrawn else " (a rollback)" if status.is_rollback else ""
    return {
        "text": f"{service} {version}{note}, compared with {before}: {summary}{unjudged}",
        "tenant": tenant,
        "service_name": release.service_name,
        "release": release.value,
        "before": release.before,
        "first_seen_ms": release.first_seen_ms,
        "verdict": found.verdict.value,
        "findings": [function_document(finding) for finding in found.findings[:_MAX_FINDINGS]],
        "handlers": [handler_document(change) for change in (found.handlers or ())[:_MAX_FINDINGS]],
        "is_withdrawn": status.is_withdrawn,
        "is_rollback": status.is_rollback,
    }
