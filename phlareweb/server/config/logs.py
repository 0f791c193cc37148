"""Logging for all processes: one line per event, as ``event key=value`` or as JSON.

Our events come from structlog. Records from Django, Celery and Granian use the same formatter, and both kinds include
the values bound in :mod:`structlog.contextvars` (tenant, push_id). This module imports no framework, so that the web
server's parent process can use it too.
"""

import logging
import re
from collections.abc import Callable, MutableMapping, Sequence
from typing import Any

import structlog

from phlareweb.common.text.token_text import without_tokens

LEVELS = ("debug", "info", "warning", "error")
FORMATS = ("console", "json")

Event = MutableMapping[str, Any]

_PLAIN = re.compile(r"[^\s\"=]+")
#: Control and bidirectional characters that terminals interpret.
_ACTING = r"\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069"
_IN_LINE, _IN_TEXT = re.compile(f"[{_ACTING}\\t\\n]"), re.compile(f"[{_ACTING}]")

#: Processors applied to both structlog events and standard library records before rendering.
_SHARED: Sequence[Any] = (
    structlog.contextvars.merge_contextvars,
    structlog.stdlib.add_log_level,
    structlog.stdlib.add_logger_name,
    structlog.processors.TimeStamper(fmt="%Y-%m-%dT%H:%M:%S.%fZ", utc=True, key="time"),
)


def render_console(_logger: Any, _method: str, event: Event) -> str:
    """Render an event as ``time LEVEL event key=value ...``, followed by any traceback on separate lines."""
    event = dict(event)
    exception = event.pop("exception", None)
    stack = event.pop("stack", None)
    time = str(event.pop("time", ""))
    head = f"{time[11:23]} {str(event.pop('level', '')).upper():7} {event.pop('event', '')}"
    event.pop("logger", None)
    pairs = "".join(f" {key}={_value(event[key])}" for key in sorted(event))
    below = [_IN_TEXT.sub(_escaped, str(part)) for part in (stack, exception) if part]
    return "\n".join([_IN_LINE.sub(_escaped, head + pairs), *below])


def _hide_tokens(_logger: Any, _method: str, line: Any) -> str:
    """Redact API tokens in a log line, for example in a logged URL. Only each token's prefix remains."""
    return without_tokens(line)


def _escaped(match: re.Match[str]) -> str:
    return match[0].encode("unicode_escape").decode()


def _value(value: object) -> str:
    text = value if isinstance(value, str) else repr(value)
    if _PLAIN.fullmatch(text):
        return text
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{escaped}"'


def formatter(render: str) -> logging.Formatter:
    """Return the formatter for all handlers. ``render`` is one of :data:`FORMATS`. Used by :func:`logging_config`."""
    renderer: Any = render_console if render == "console" else structlog.processors.JSONRenderer(default=str)
    return structlog.stdlib.ProcessorFormatter(
        foreign_pre_chain=[*_SHARED, structlog.stdlib.ExtraAdder(["push_id", "tenant"])],
        processors=[
            structlog.stdlib.ProcessorFormatter.remove_processors_meta,
            structlog.processors.StackInfoRenderer(),
            structlog.processors.format_exc_info,
            renderer,
            _hide_tokens,
        ],
    )


def is_news(record: logging.LogRecord) -> bool:
    """Return whether a library's log record is useful to the operator. All handlers use this filter.

    Django's records of 503 responses are dropped, because these responses are deliberate (not ready, no quorum) and
    their cause is logged elsewhere. Granian's warning about the high thread count is also dropped, because our threads
    mostly wait for a quorum.
    """
    if record.name == "django.request":
        return getattr(record, "status_code", None) != 503 or record.exc_info is not None
    return not (record.name == "_granian" and record.getMessage().startswith("Configuration allows spawning"))


def news_filter() -> Callable[[logging.LogRecord], bool]:
    """A filter factory for :func:`logging_config`, which returns :func:`is_news`."""
    return is_news


def configure_structlog(level: str) -> None:
    """Route structlog events to the standard library's handlers. Events below ``level`` are dropped cheaply."""
    structlog.configure(
        processors=[
            structlog.stdlib.filter_by_level,
            *_SHARED,
            structlog.stdlib.ProcessorFormatter.wrap_for_formatter,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(logging.getLevelName(level.upper())),
        logger_factory=structlog.stdlib.LoggerFactory(),
        cache_logger_on_first_use=True,
    )


def logging_config(render: str, level: str) -> dict[str, Any]:
    """Return the :mod:`logging` configuration for all processes. It is JSON-serializable, for use in a file."""
    return {
        "version": 1,
        "disable_existing_loggers": False,
        "formatters": {"line": {"()": "phlareweb.server.config.logs.formatter", "render": render}},
        "filters": {"news": {"()": "phlareweb.server.config.logs.news_filter"}},
        "handlers": {
            "stderr": {
                "class": "logging.StreamHandler",
                "formatter": "line",
                "filters": ["news"],
                "stream": "ext://sys.stderr",
            }
        },
        "root": {"handlers": ["stderr"], "level": level.upper()},
        "loggers": {
            # Granian's own configuration would print its lines in another format, or twice.
            "_granian": {"handlers": [], "propagate": True, "level": level.upper()},
            "granian.access": {"handlers": [], "propagate": True, "level": level.upper()},
            # We log rejected requests ourselves, with the reason. Django's warnings would duplicate them.
            "django.request": {"level": "ERROR"},
            # At INFO level, Celery would log two lines per push.
            "celery.worker.strategy": {"level": "WARNING"},
            "celery.app.trace": {"level": "WARNING"},
            "kombu": {"level": "WARNING"},
            # urllib3 logs request paths, and the path of a chat webhook is a secret.
            "urllib3": {"level": "WARNING"},
            # At INFO level, Azure's client logs the headers of every request and response.
            "azure": {"level": "WARNING"},
        },
    }
