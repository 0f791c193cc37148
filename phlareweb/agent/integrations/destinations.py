"""Names the destinations of outgoing calls. A name is a host and port or a Redis command, and never anything else."""

from __future__ import annotations

import re
from functools import lru_cache

from phlareweb.agent.delivery.call_profiles import status_name
from phlareweb.agent.integrations.operations import Outcome, Timing
from phlareweb.agent.integrations.own_hosts import is_own_host
from phlareweb.agent.integrations.verified_hosts import CONNECTED, VerifiedHosts
from phlareweb.agent.labels import BoundedNames
from phlareweb.agent.queries import OUTGOING, Operation
from phlareweb.agent.reasons import reason_of
from phlareweb.agent.schemas import OK
from phlareweb.agent.weak import WeakIdentityMap

#: Per process.
MAX_DESTINATIONS = 200
MAX_OUTCOMES = 2000
OTHER_DESTINATIONS = "[other destinations]"
#: Stands for a socket's path, for text that is not known to be a host name (``verified_hosts``), and for a host that
#: may be a customer's (``own_hosts``).
UNNAMED_HOST = "[unnamed host]"
#: Stands for the several servers of one client, unless it is known which of them an attempt has reached.
CLUSTER = "[cluster]"
#: The status of an error without a reason.
ERROR = "error"
#: A shorter read of a response has found its data in a buffer. A loop over lines makes too many of those to record.
_MIN_READ_NS = 50_000

_HOST = r"(?a)[\w.-]{1,253}|\[?(?P<ipv6>[0-9a-f]{0,4}(?::[0-9a-f]{0,4}){2,7}(?:(?:\.\d{1,3}){3})?)\]?"
_GRPC_TARGET = r"(?!unix|vsock)(?:dns:(?://[^/]*/)?|xds:///|ipv[46]:)?(?P<host>\[.*\]|[^:]*)(?::(?P<port>[0-9]{1,5}))?"
_ABSOLUTE_URL = (
    r"(?i)(?P<scheme>https?)://(?:[^/?#]*@)?(?P<host>\[[^]]*\]|[^:/?#]*)(?::(?P<port>[0-9]{1,5}))?(?:[/?#]|\Z)"
)
_COMMAND = r"[A-Za-z][A-Za-z._]{0,31}"

_addresses = BoundedNames(MAX_DESTINATIONS, "destinations of outgoing calls", OTHER_DESTINATIONS)
_outcomes = BoundedNames(MAX_OUTCOMES, "pairs of a destination and a status")
_hosts = VerifiedHosts()


def _text(value: object) -> str:
    return value.decode("latin-1") if isinstance(value, bytes) else str.__str__(value) if isinstance(value, str) else ""


def host_name(host: object, port: object) -> str:
    """Return ``host:port``. It may be a secret, so send it only with :func:`outcome_at` or :class:`Destinations`."""
    return _host_name(_text(host), port if type(port) is int else None)


@lru_cache(maxsize=MAX_DESTINATIONS)
def _host_name(host: str, port: int | None) -> str:
    if (match := re.fullmatch(_HOST, host.lower())) is None:
        return UNNAMED_HOST
    name = f"[{match['ipv6']}]" if match["ipv6"] else match[0]
    return name if port is None else f"{name}:{port}"


def via_proxy(address: str, is_proxied: bool = True) -> str:
    """Note whether an address is reached through a proxy, and return it."""
    if is_proxied and _is_own_address(address):
        _hosts.note_proxy(_addresses[address])
    return address


def proxied_name(target: object) -> str:
    """Return ``host:port`` if the target of a request is a whole URL, as it is for a proxy. Otherwise return ""."""
    if not (url := _text(target))[:8].lower().startswith(("http://", "https://")):
        return ""
    if (match := re.match(_ABSOLUTE_URL, url)) is None:
        return UNNAMED_HOST
    return via_proxy(host_name(match["host"], int(match["port"] or (80 if match["scheme"].lower() == "http" else 443))))


def grpc_name(target: object) -> str:
    """Return ``host:port`` for the target of a channel."""
    if (match := re.fullmatch(_GRPC_TARGET, _text(target))) is None:
        return UNNAMED_HOST
    address = host_name(match["host"], int(match["port"] or 443))
    if not _is_own_address(address):
        return UNNAMED_HOST
    _hosts.add(_addresses[address])  # the pattern has seen the whole target, and accepts no credentials
    return address


def redis_name(command: object, has_failed: bool) -> str:
    """Return ``redis GET``. Only the first word is read, because a client accepts a whole command line."""
    word = _text(command).partition(" ")[0]
    # The client writes its commands in capitals. Any other word that the server did not accept may be a key.
    is_command = re.fullmatch(_COMMAND, word) and (word.isupper() or not has_failed)
    return f"redis {word.upper()}" if is_command else "redis"


def status_of_error(error: BaseException | None) -> str:
    """Return the status of an attempt that has no status of its protocol. A timeout of asyncio cancels it."""
    if error is None:
        return OK
    return reason_of(error) or (ERROR if isinstance(error, Exception) else "cancelled")


def outcome_at(system: str, address: str, status: str) -> str:
    """Return the frame of an attempt in ``DESTINATION_OUTCOMES``."""
    return _outcomes[f"{system} {_public_address(address, status)}: {status}"]


def _public_address(address: str, status: str) -> str:
    """The one rule for naming a host, whatever the protocol: it is the program's own, and is known to be a host."""
    if not _is_own_address(address):
        return UNNAMED_HOST
    address = _addresses[address]
    return address if _hosts.verify(address, status) else UNNAMED_HOST


@lru_cache(maxsize=4096)
def _is_own_address(address: str) -> bool:
    host = re.sub(r":\d+\Z| \(Sentinel \w+\)\Z", "", address)
    return address in (UNNAMED_HOST, OTHER_DESTINATIONS, CLUSTER) or is_own_host(host)


class Destinations:
    """Turns the steps of outgoing calls into operations. A call counts once, and fails at most once."""

    def __init__(self) -> None:
        self._names = BoundedNames(MAX_DESTINATIONS, "destinations of outgoing calls", OTHER_DESTINATIONS)
        #: For each response that may still be read: its destination, and whether its call has failed, and has a status
        #: of an error.
        self._responses: WeakIdentityMap[tuple[str, bool, bool]] = WeakIdentityMap()

    def call(self, name: str, has_failed: bool, response: object = None, is_rejected: bool = False) -> Operation:
        """Count a call. ``response`` is the object that later steps belong to."""
        name = self._names[name]
        if response is not None:
            self._responses.set(response, (name, has_failed, has_failed or is_rejected))
        return OUTGOING, name, 1, int(has_failed)

    def exchange(
        self, timing: Timing, name: str, response: object, error: BaseException | None, body: object = None
    ) -> Operation:
        """Count an HTTP request. ``body`` is the object that later steps belong to."""
        if error is not None or not isinstance(status := getattr(response, "status", None), int):
            status = 0
        ending = status_name(status) or status_of_error(error)
        timing.outcome = outcome_at("http", name, ending)
        return self.call(_public_address(name, ending), error is not None or status >= 500, body, status >= 400)

    def preparation(self, timing: Timing, _result: object, error: BaseException | None) -> Outcome:
        """Classify a step before :meth:`exchange`, whose detail is the name. If it fails, the call ends there."""
        if error is not None:
            return self.exchange(timing, timing.detail, None, error)
        name = _public_address(timing.detail, CONNECTED)
        return timing.duration_ns >= _MIN_READ_NS and (OUTGOING, self._names[name], 0, 0)

    def is_response(self, response: object) -> bool:
        """Return whether an object was passed to :meth:`call`."""
        return self._responses.get(response) is not None

    def read(self, timing: Timing, _result: object, error: BaseException | None) -> Outcome:
        """Classify a step after :meth:`call`, whose subject is the response."""
        return self.wait(timing, error is not None, status_of_error(error))

    def wait(self, timing: Timing, has_failed: bool, status: str, system: str = "http") -> Outcome:
        """Like :meth:`read`, for a step that can fail without an exception."""
        if (status == OK and timing.duration_ns < _MIN_READ_NS) or not (known := self._responses.get(timing.subject)):
            return False
        name, had_failed, had_error = known
        if status != OK:
            self._responses.set(timing.subject, (name, had_failed or has_failed, True))
            timing.outcome = None if had_error else outcome_at(system, name, f"then {status}")
        return OUTGOING, name, 0, int(has_failed and not had_failed)
