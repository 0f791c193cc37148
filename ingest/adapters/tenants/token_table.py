"""API tokens as every process that serves has them: in memory, followed in the database by a thread.

A push never asks the database: :meth:`TokenTable.find` is a hash and one look into a dictionary. A token that was made
or revoked counts within seconds; while the database is away the last known ones stay, also for a process that
starts meanwhile (:mod:`ingest.adapters.redis.redis_copy`).
"""

from __future__ import annotations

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
#: Looks between two notes of which tokens were used.
_LOOKS_A_NOTE = 20

_FAILURES = Counter("phlare_token_failures", "Attempts to read the API tokens that failed.")

#: Tokens that work, by digest.
Tokens = Mapping[str, KnownToken]


class TokenStore(Protocol):
    """Storage of tokens; :mod:`ingest.adapters.tenants.token_records`. Everything raises DatabaseError."""

    def token_revision(self) -> TokenRevision:
        """Return the revision of the rows, in one cheap query."""

    def load_tokens(self) -> Tokens:
        """Return the tokens that work, by digest."""

    def note_use(self, ids: Collection[int]) -> None:
        """Store the last use of tokens."""


@dataclass(frozen=True, slots=True)
class _Snapshot:
    """Result of one read of the database; replaced whole, so that readers need no lock."""

    revision: TokenRevision | None  #: None for those of a copy
    tokens: Tokens
    at_ms: int  #: clock of the database when they were current


class TokenTable(PolledCache[Tokens]):
    """Tokens, to be used from any thread. Until they are known none can be told from a wrong one."""

    def __init__(self, records: TokenStore, clock_ms: Callable[[], int], copy: RedisCopy[Tokens] | None = None) -> None:
        """``clock_ms`` is Unix time, for tokens that expire."""
        super().__init__("tokens", PERIOD_SECONDS, _FAILURES, copy)
        self._records = records
        self._clock_ms = clock_ms
        self._known: _Snapshot | None = None
        self._used: set[int] = set()
        self._looks = 0

    def find(self, text: str) -> KnownToken | None:
        """Return the token with this text, if it works now."""
        known = self._known
        found = None if known is None else find_token(known.tokens, text, self._clock_ms())
        if found is not None:
            self._used.add(found.id)
        return found

    def note_use(self) -> None:
        """Store the uses of tokens since the last call. Raises django.db.DatabaseError: then they are kept."""
        used, self._used = self._used, set()
        if not used:
            return
        try:
            self._records.note_use(used)
        except DatabaseError:
            self._used |= used
            raise

    def _look(self) -> None:
        known, revision = self._known, self._records.token_revision()
        tokens = known.tokens if known is not None and known.revision == revision else self._records.load_tokens()
        self._known = _Snapshot(revision, tokens, revision.now_ms)
        self._looks += 1
        if self._looks % _LOOKS_A_NOTE == 0:
            self.note_use()

    def _dated(self) -> RecordsSnapshot[Tokens] | None:
        known = self._known
        return None if known is None else RecordsSnapshot(known.tokens, known.at_ms)

    def _take(self, copy: RecordsSnapshot[Tokens]) -> None:
        self._known = _Snapshot(None, copy.records, copy.at_ms)
