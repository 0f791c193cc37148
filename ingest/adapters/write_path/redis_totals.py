"""The running totals of deltas in Redis, see :mod:`ingest.distributor.deltas`.

A Redis that starts from a snapshot, or a replica that takes over, may have earlier totals than were stored as samples.
Going on from these would make a counter fall a little, and queries would count all of it once more. So each total says
which run of a server it was written in, and counts in no other.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain

import redis

from ingest.adapters.redis.keys import totals_key
from ingest.distributor.deltas import TTL_SECONDS, TotalsUnavailableError

#: Totals in one command, which holds up everybody else.
_AT_ONCE = 500
#: Characters of the identifier of a server's run with which its totals begin.
_RUN_CHARS = 8

# KEYS: the totals. ARGV: seconds to keep them, the run, then for each what was read and what is to be.
_SWAP = """
local run, done = ARGV[2], {}
for i, key in ipairs(KEYS) do
  local now = redis.call('GET', key) or ''
  now = string.sub(now, 1, #run) == run and string.sub(now, #run + 1) or ''
  done[i] = 0
  if now == ARGV[2 * i + 1] then
    redis.call('SET', key, run .. ARGV[2 * i + 2], 'EX', ARGV[1])
    done[i] = 1
  end
end
return done
"""


class RedisTotals:
    """A :class:`~ingest.distributor.deltas.DeltaTotals`."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client
        self._swap = client.register_script(_SWAP)

    def read(self, tenant: str, names: Sequence[str]) -> list[bytes]:
        """Return the totals that this run of the server has under these names."""
        try:
            with self._client.pipeline(transaction=False) as asked:
                for first in range(0, len(names), _AT_ONCE):
                    asked.mget([totals_key(tenant, name) for name in names[first : first + _AT_ONCE]])
                found = list(chain.from_iterable(asked.execute()))
            run = self._run()
        except redis.RedisError as error:
            raise TotalsUnavailableError(str(error)) from error
        return [one[_RUN_CHARS:] if one and one.startswith(run) else b"" for one in found]

    def swap(self, tenant: str, changes: Sequence[tuple[str, bytes, bytes]]) -> list[bool]:
        """Replace the totals that are still what was read, and return which these are."""
        done: list[bool] = []
        try:
            run = self._run()
            for first in range(0, len(changes), _AT_ONCE):
                some = changes[first : first + _AT_ONCE]
                keys = [totals_key(tenant, name) for name, _, _ in some]
                values = chain.from_iterable(one[1:] for one in some)
                done += map(bool, self._swap(keys=keys, args=[TTL_SECONDS, run, *values]))
        except redis.RedisError as error:
            raise TotalsUnavailableError(str(error)) from error
        return done

    def _run(self) -> bytes:
        return str(self._client.info("server")["run_id"]).encode()[:_RUN_CHARS]
