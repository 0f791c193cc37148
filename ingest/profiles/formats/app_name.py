"""Application names as agents send them to ``/ingest``: ``app{key=value,key2=value2}``.

The grammar is Pyroscope's (api/model/labelset). It has no quoting, so quotes become part of the value. A value may
contain an equals sign, but no comma or closing brace. Text after the closing brace is ignored, and so is a last label
without a closing brace.
"""

import re
from dataclasses import dataclass

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, LABEL_SESSION_ID
from ingest.profiles.reasons import Reason, Rejection

#: Maximum length of a name including its labels. Large enough for 30 labels with the longest allowed values.
MAX_CHARS = 1 << 17

_APP = re.compile(r"[A-Za-z0-9_.\-/]+", re.ASCII)
_KEY = re.compile(r"[A-Za-z0-9_.]+", re.ASCII)
_PAIR = re.compile(r"([^=}]*)=([^,}]*)[,}]")
#: The only label with a double-underscore prefix that agents may send.
_PRIVATE, _ALLOWED = "__", LABEL_SESSION_ID
_LABEL_APP_NAME = "app_name"
_MESSAGE_CHARS = 100


@dataclass(frozen=True, slots=True)
class AppName:
    """An application name, split into the application and its labels."""

    app: str  #: never empty
    labels: dict[str, str]  #: in the order sent; the last value of a duplicate key wins

    def series_labels(self, service: str) -> tuple[tuple[str, str], ...]:
        """Return the series labels for ``service``, without reserved labels.

        If the user has set the ``service_name`` label, that label takes precedence and ``service`` becomes the
        ``app_name`` label.
        """
        chosen = [pair for pair in self.labels.items() if not pair[0].startswith(_PRIVATE) or pair[0] == _ALLOWED]
        if LABEL_SERVICE_NAME not in self.labels:
            return ((LABEL_SERVICE_NAME, service), *chosen)
        return (*chosen,) if _LABEL_APP_NAME in self.labels else ((_LABEL_APP_NAME, service), *chosen)


def parse_app_name(text: str) -> AppName | Rejection:
    """Split a name into application and labels, stripping whitespace around each part."""
    if len(text) > MAX_CHARS:
        return Rejection(Reason.BAD_REQUEST, f"The name has {len(text)} characters, at most {MAX_CHARS} are allowed.")
    app, brace, rest = text.partition("{")
    app = app.strip()
    if _APP.fullmatch(app) is None:
        return Rejection(
            Reason.BAD_REQUEST,
            (
                f"The application name {app[:_MESSAGE_CHARS]!r} must be non-empty and contain only letters, "
                "digits and the characters _ . - /"
            )
            if app
            else "The parameter name is missing: set it to the name of the application.",
        )
    labels: dict[str, str] = {}
    position = 0
    while brace and (match := _PAIR.match(rest, position)):
        key = match[1].strip()
        if _KEY.fullmatch(key) is None:
            return Rejection(
                Reason.BAD_REQUEST,
                f"The label name {key[:_MESSAGE_CHARS]!r} in the application name must be non-empty and "
                "contain only letters, digits, underscores and dots.",
            )
        labels[key] = match[2].strip()
        position = match.end()
        if rest[position - 1] == "}":
            break
    return AppName(app, labels)
