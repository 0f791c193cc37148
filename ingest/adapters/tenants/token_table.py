"""An in-memory cache of API tokens, refreshed from the database by a polling thread.

A push never queries the database: :meth:`TokenTable.find` only hashes the token and looks it up in a dictionary.
Creating or revoking a token takes effect within seconds. During a database outage the last known tokens apply, even in
a newly started process (:mod:`ingest.adapters.redis.redis_copy`).
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Protocol

import structlog
from django.db import DatabaseError
from prometheus_client import Counter

from ingest.access.tokens import KnownToken, find_token
from ingest.adapters.db.polled_cache import PolledCache
from ingest.adapters.redis.redis_copy import RecordsSnapshot, RedisCopy
from ingest.adapters.tenants.token_records import TokenRevision

log = structlog.get_logger(__name__)

PERIOD_SECONDS = 3.0
#: Token usage is written to the database once per this many polls.
_POLLS_PER_USAGE_UPDATE = 20

_FAILURES = Counter("phlare_token_failures", "Failed attempts to load the API tokens.")

#: Unrevoked tokens by digest.
Tokens = Mapping[str, KnownToken]


class TokenStore(Protocol):
    """Implemented by :mod:`ingest.adapters.tenants.token_records`. All methods raise DatabaseError."""

    def token_revision(self) -> TokenRevision:
        """Return the current revision, which is cheaper than loading the tokens."""

    def load_tokens(self) -> Tokens:
        """Return the unrevoked tokens by digest."""

    def note_use(self, ids: Collection[int]) -> None:
        """Update the last-used time of these tokens."""


@dataclass(frozen=True, slots=True)
class _Snapshot:
    """The result of one database read. Replaced atomically, so readers need no lock."""

    revision: TokenRevision | None  #: None if loaded from the Redis copy
    tokens: Tokens
    at_ms: int  #: database time of the read


class TokenTable(PolledCache[Tokens]):
    """The cached API tokens. Thread-safe. No token can be verified before the first load."""

    def __init__(self, records: TokenStore, clock_ms: Callable[[], int], copy: RedisCopy[Tokens] | None = None) -> None:
        """Create the cache. ``clock_ms`` returns the Unix time in milliseconds, which is used to check token expiry."""
        super().__init__("tokens", PERIOD_SECONDS, _FAILURES, copy)
        self._records = records
        self._clock_ms = clock_ms
        self._known: _Snapshot | None = None
        self._used: set[int] = set()
        self._polls = 0

    def find(self, text: str) -> KnownToken | None:
        """Return the token that matches `text`, or None if it is unknown, revoked or expired."""
        known = self._known
        found = None if known is None else find_token(known.tokens, text, self._clock_ms())
        if found is not None:
            self._used.add(found.id)
        return found

    def note_use(self) -> None:
        """Record which tokens were used since the last call.

        Raises django.db.DatabaseError. After an error, the next call records the same tokens again.
        """
        used, self._used = self._used, set()
        if not used:
            return
        try:
            self._records.note_use(used)
        except DatabaseError:
            self._used |= used
            raise

    def _poll(self) -> None:
        known, revision = self._known, self._records.token_revision()
        tokens = known.tokens if known is not None and known.revision == revision else self._records.load_tokens()
        self._known = _Snapshot(revision, tokens, revision.now_ms)
        self._polls += 1
        if self._polls % _POLLS_PER_USAGE_UPDATE == 0:
            self.note_use()

    def _records_snapshot(self) -> RecordsSnapshot[Tokens] | None:
        known = self._known
        return None if known is None else RecordsSnapshot(known.tokens, known.at_ms)

    def _serve_copy(self, copy: RecordsSnapshot[Tokens]) -> None:
        self._known = _Snapshot(None, copy.records, copy.at_ms)
