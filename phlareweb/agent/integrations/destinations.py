"""Names the destinations of outgoing calls. A name is a host and port or a Redis command, and never anything else."""

from __future__ import annotations

import re
from typing import Any, Literal
from weakref import WeakKeyDictionary

from phlareweb.agent.integrations.operations import Invocation
from phlareweb.agent.labels import BoundedNames
from phlareweb.agent.queries import OUTGOING, Operation

#: Per process.
MAX_DESTINATIONS = 200
OTHER_DESTINATIONS = "[other destinations]"
#: Stands for a socket's path, and for text that is not a host name, such as ``user:password@host``.
UNNAMED_HOST = "[unnamed host]"
#: A shorter read of a response has found its data in a buffer. A loop over lines makes too many of those to record.
_MIN_READ_NS = 50_000

_HOST = r"(?a)[\w.-]{1,253}|\[?(?P<ipv6>[0-9a-f]{0,4}(?::[0-9a-f]{0,4}){2,7}(?:(?:\.\d{1,3}){3})?)\]?"
_GRPC_TARGET = r"(?!unix|vsock)(?:dns:(?://[^/]*/)?|xds:///|ipv[46]:)?(?P<host>\[.*\]|[^:]*)(?::(?P<port>[0-9]{1,5}))?"
_COMMAND = r"[A-Za-z][A-Za-z._]{0,31}"

Outcome = Operation | Literal[False]


def _text(value: object) -> str:
    return value.decode("latin-1") if isinstance(value, bytes) else str.__str__(value) if isinstance(value, str) else ""


def host_name(host: object, port: object) -> str:
    """Return ``host:port``."""
    if (match := re.fullmatch(_HOST, _text(host).lower())) is None:
        return UNNAMED_HOST
    name = f"[{match['ipv6']}]" if match["ipv6"] else match[0]
    return f"{name}:{port}" if type(port) is int else name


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
        self._responses: WeakKeyDictionary[Any, tuple[str, bool]] = WeakKeyDictionary()

    def call(self, name: str, has_failed: bool, response: object = None) -> Operation:
        """Count a call. ``response`` is the object that later steps belong to."""
        name = self._names[name]
        if type(response).__weakrefoffset__:
            self._responses[response] = name, has_failed
        return OUTGOING, name, 1, int(has_failed)

    def preparation(self, name: str, invocation: Invocation) -> Outcome:
        """Time a step before :meth:`call`, such as connecting. If it fails, the call ends there."""
        return self.wait(name, invocation) if invocation.error is None else self.call(name, True)

    def wait(self, name: str, invocation: Invocation, has_failed: bool = False) -> Outcome:
        """Time a step of a call that is counted elsewhere."""
        is_recorded = has_failed or invocation.duration_ns >= _MIN_READ_NS
        return is_recorded and (OUTGOING, self._names[name], 0, int(has_failed))

    def read(self, response: object, invocation: Invocation, has_failed: bool) -> Outcome:
        """Time a step after :meth:`call`."""
        if not type(response).__weakrefoffset__ or (known := self._responses.get(response)) is None:
            return False
        if has_failed:
            self._responses[response] = known[0], True
        return self.wait(known[0], invocation, has_failed and not known[1])
