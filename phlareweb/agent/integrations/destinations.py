"""Names the destinations of outgoing calls. A name is a host and port or a Redis command, and never anything else."""

from __future__ import annotations

import re
from functools import lru_cache

from phlareweb.agent.integrations.operations import Outcome, Timing
from phlareweb.agent.labels import BoundedNames
from phlareweb.agent.queries import OUTGOING, Operation
from phlareweb.agent.weak import WeakIdentityMap

#: Per process.
MAX_DESTINATIONS = 200
OTHER_DESTINATIONS = "[other destinations]"
#: Stands for a socket's path, and for text that is not a host name, such as ``user:password@host``.
UNNAMED_HOST = "[unnamed host]"
#: A shorter read of a response has found its data in a buffer. A loop over lines makes too many of those to record.
_MIN_READ_NS = 50_000

_HOST = r"(?a)[\w.-]{1,253}|\[?(?P<ipv6>[0-9a-f]{0,4}(?::[0-9a-f]{0,4}){2,7}(?:(?:\.\d{1,3}){3})?)\]?"
_GRPC_TARGET = r"(?!unix|vsock)(?:dns:(?://[^/]*/)?|xds:///|ipv[46]:)?(?P<host>\[.*\]|[^:]*)(?::(?P<port>[0-9]{1,5}))?"
_ABSOLUTE_URL = (
    r"(?i)(?P<scheme>https?)://(?:[^/?#]*@)?(?P<host>\[[^]]*\]|[^:/?#]*)(?::(?P<port>[0-9]{1,5}))?(?:[/?#]|\Z)"
)
_COMMAND = r"[A-Za-z][A-Za-z._]{0,31}"


def _text(value: object) -> str:
    return value.decode("latin-1") if isinstance(value, bytes) else str.__str__(value) if isinstance(value, str) else ""


def host_name(host: object, port: object) -> str:
    """Return ``host:port``."""
    return _host_name(_text(host), port if type(port) is int else None)


@lru_cache(maxsize=MAX_DESTINATIONS)
def _host_name(host: str, port: int | None) -> str:
    if (match := re.fullmatch(_HOST, host.lower())) is None:
        return UNNAMED_HOST
    name = f"[{match['ipv6']}]" if match["ipv6"] else match[0]
    return name if port is None else f"{name}:{port}"


def proxied_name(target: object) -> str:
    """Return ``host:port`` if the target of a request is a whole URL, as it is for a proxy. Otherwise return ""."""
    if not (url := _text(target))[:8].lower().startswith(("http://", "https://")):
        return ""
    if (match := re.match(_ABSOLUTE_URL, url)) is None:
        return UNNAMED_HOST
    return host_name(match["host"], int(match["port"] or (80 if match["scheme"].lower() == "http" else 443)))


def grpc_name(target: object) -> str:
    """Return ``host:port`` for the target of a channel."""
    match = re.fullmatch(_GRPC_TARGET, _text(target))
    return UNNAMED_HOST if match is None else host_name(match["host"], int(match["port"] or 443))


def redis_name(command: object, has_failed: bool) -> str:
    """Return ``redis GET``. Only the first word is read, because a client accepts a whole command line."""
    word = _text(command).partition(" ")[0]
    # The client writes its commands in capitals. Any other word that the server did not accept may be a key.
    is_command = re.fullmatch(_COMMAND, word) and (word.isupper() or not has_failed)
    return f"redis {word.upper()}" if is_command else "redis"


class Destinations:
    """Turns the steps of outgoing calls into operations. A call counts once, and fails at most once."""

    def __init__(self) -> None:
        self._names = BoundedNames(MAX_DESTINATIONS, "destinations of outgoing calls", OTHER_DESTINATIONS)
        #: The destination of each response that may still be read, and whether its call has failed.
        self._responses: WeakIdentityMap[tuple[str, bool]] = WeakIdentityMap()

    def call(self, name: str, has_failed: bool, response: object = None) -> Operation:
        """Count a call. ``response`` is the object that later steps belong to."""
        name = self._names[name]
        if response is not None:
            self._responses.set(response, (name, has_failed))
        return OUTGOING, name, 1, int(has_failed)

    def preparation(self, timing: Timing, _result: object, error: BaseException | None) -> Outcome:
        """Classify a step before :meth:`call`, whose detail is the name. If it fails, the call ends there."""
        if error is not None:
            return self.call(timing.detail, True)
        return timing.duration_ns >= _MIN_READ_NS and (OUTGOING, self._names[timing.detail], 0, 0)

    def is_response(self, response: object) -> bool:
        """Return whether an object was passed to :meth:`call`."""
        return self._responses.get(response) is not None

    def read(self, timing: Timing, _result: object, error: BaseException | None) -> Outcome:
        """Classify a step after :meth:`call`, whose subject is the response."""
        return self.wait(timing, error is not None)

    def wait(self, timing: Timing, has_failed: bool) -> Outcome:
        """Like :meth:`read`, for a step that can fail without an exception."""
        if not (has_failed or timing.duration_ns >= _MIN_READ_NS) or not (known := self._responses.get(timing.subject)):
            return False
        name, had_failed = known
        if has_failed:
            self._responses.set(timing.subject, (name, True))
        return OUTGOING, name, 0, int(has_failed and not had_failed)
