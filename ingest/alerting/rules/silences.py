"""Silences, their format in Alertmanager's API, and the alerts that they apply to."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime

import msgspec

from ingest.alerting.rules.alerts import with_name
from ingest.alerting.rules.groups import Texts
from ingest.profiles.labels.selector import Matcher, select_labels


@dataclass(frozen=True, slots=True)
class Silence:
    """An active silence."""

    id: str
    matchers: tuple[Matcher, ...]
    until_ms: int
    created_by: str
    comment: str


class _ApiMatcher(msgspec.Struct, rename="camel"):
    name: str
    value: str
    is_regex: bool
    is_equal: bool = True

    def to_matcher(self) -> Matcher:
        positive, negative = ("=~", "!~") if self.is_regex else ("=", "!=")
        return Matcher(self.name, positive if self.is_equal else negative, self.value)


class _ApiStatus(msgspec.Struct):
    state: str


class _ApiSilence(msgspec.Struct, rename="camel"):
    id: str
    status: _ApiStatus
    matchers: list[_ApiMatcher]
    ends_at: datetime
    created_by: str
    comment: str


def active_silences(body: bytes) -> list[Silence]:
    """Return the active silences in a response to ``GET /api/v2/silences``. Raises ValueError if it is malformed."""
    return [
        Silence(
            silence.id,
            tuple(matcher.to_matcher() for matcher in silence.matchers),
            round(silence.ends_at.timestamp() * 1000),
            silence.created_by,
            silence.comment,
        )
        for silence in msgspec.json.decode(body, type=list[_ApiSilence])
        if silence.status.state == "active"
    ]


def matchers_of(labels: Mapping[str, str]) -> tuple[Matcher, ...]:
    """Return the matchers for alerts that have all of these labels."""
    return tuple(Matcher(name, "=", value) for name, value in sorted(labels.items()))


def silence_request(silence: Silence, now_ms: int) -> bytes:
    """Return the body of ``POST /api/v2/silences`` for a silence that has only equality matchers."""
    return msgspec.json.encode(
        {
            "matchers": [_ApiMatcher(matcher.name, matcher.value, is_regex=False) for matcher in silence.matchers],
            # Alertmanager moves a past start to the present; a start that is ahead of its clock would be pending.
            "startsAt": datetime.fromtimestamp(now_ms // 1000 - 60, UTC),
            "endsAt": datetime.fromtimestamp(silence.until_ms / 1000, UTC),
            "createdBy": silence.created_by or "phlareweb",
            "comment": silence.comment or "Created on the alerts page",
        }
    )


def silence_of(labels: Texts, silences: Iterable[Silence], former_names: Iterable[str] = ()) -> Silence | None:
    """Return the matching silence that ends last, or None if no silence matches an alert's labels."""
    every_name = [labels, *(with_name(labels, name) for name in former_names)]
    matching = (silence for silence in silences if any(select_labels(silence.matchers, own) for own in every_name))
    return max(matching, key=lambda silence: silence.until_ms, default=None)
