"""Stores the running totals of delta metrics in Redis. See :mod:`ingest.distributor.deltas`.

After a restart from a snapshot or a failover, Redis may have totals that are older than the stored samples. Continuing
from an old total would make a counter drop slightly. Queries would treat the drop as a counter reset, and count the
whole value again. Each total is therefore tagged with the Redis server's run id, and is ignored if the run id has
changed.
"""

from collections.abc import Sequence
from itertools import batched, chain

import redis

from ingest.adapters.redis.keys import totals_key
from ingest.distributor.deltas import TTL_SECONDS, DeltaTotals, TotalsUnavailableError

#: Maximum totals per command, because a command blocks Redis.
_AT_ONCE = 500
#: Length of the run id prefix on each total.
_RUN_CHARS = 8

# KEYS: the totals. ARGV: the TTL in seconds, the run id, then the expected and the new value of each total.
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


class RedisTotals(DeltaTotals):
    """Implements :class:`~ingest.distributor.deltas.DeltaTotals`."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client
        self._swap = client.register_script(_SWAP)

    def read(self, tenant: str, names: Sequence[str]) -> list[bytes]:
        """Return the totals for `names`. A total is empty if it is missing or was stored before Redis last
        restarted.
        """
        try:
            with self._client.pipeline(transaction=False) as pipeline:
                for batch in batched(names, _AT_ONCE, strict=False):
                    pipeline.mget([totals_key(tenant, name) for name in batch])
                found = list(chain.from_iterable(pipeline.execute()))
            run = self._run()
        except redis.RedisError as error:
            raise TotalsUnavailableError(str(error)) from error
        return [stored[_RUN_CHARS:] if stored and stored.startswith(run) else b"" for stored in found]

    def swap(self, tenant: str, changes: Sequence[tuple[str, bytes, bytes]]) -> list[bool]:
        """Update totals by compare-and-swap. Each change is ``(name, expected, new)``. Return which swaps succeeded."""
        done: list[bool] = []
        try:
            run = self._run()
            for some in batched(changes, _AT_ONCE, strict=False):
                keys = [totals_key(tenant, name) for name, _, _ in some]
                values = chain.from_iterable(change[1:] for change in some)
                done += map(bool, self._swap(keys=keys, args=[TTL_SECONDS, run, *values]))
        except redis.RedisError as error:
            raise TotalsUnavailableError(str(error)) from error
        return done

    def _run(self) -> bytes:
        return str(self._client.info("server")["run_id"]).encode()[:_RUN_CHARS]
