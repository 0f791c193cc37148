"""Order in which block workers answer queries: tenants take turns, and so do the queries of one tenant.

A question comes in slices. Each waits here under its tenant, and there is a Celery message for each beside. The message
calls a worker, and the worker takes the slice whose turn it is, which may be another one. A tenant's slices are ordered
by rounds: the first of a new question stands beside the next ones of those under way.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from ingest.adapters.redis.keys import TURNS_KEY, turns_key
from ingest.adapters.redis.redis_pipeline import Command, PinnedConnection

#: KEYS: tenants, slices of this one. ARGV: the tenant, seconds to keep, then the slices in order.
_ADD = """
local next = redis.call('ZRANGE', KEYS[2], 0, 0, 'WITHSCORES')
if not next[2] then
  redis.call('LREM', KEYS[1], 0, ARGV[1])
  redis.call('LPUSH', KEYS[1], ARGV[1])
end
for number = 3, #ARGV do
  redis.call('ZADD', KEYS[2], (next[2] or 0) + number - 3, ARGV[number])
end
redis.call('EXPIRE', KEYS[2], ARGV[2])
"""

#: KEYS: tenants. ARGV: what the keys of their slices begin with. Returns the next slice.
_TAKE = """
while true do
  local tenant = redis.call('RPOP', KEYS[1])
  if not tenant then
    return false
  end
  local slices = ARGV[1] .. tenant
  local found = redis.call('ZPOPMIN', slices)
  if found[1] then
    if redis.call('EXISTS', slices) == 1 then
      redis.call('LPUSH', KEYS[1], tenant)
    end
    return found[1]
  end
end
"""


class Slice(msgspec.Struct, array_like=True, frozen=True):
    """A request to a block worker, as its message names it."""

    source: str  #: what the answer is to be called
    request_name: str
    reply_to: str


_decoder = msgspec.msgpack.Decoder(Slice)


def adding(tenant: str, slices: Sequence[Slice], ttl_seconds: int) -> Command:
    """Return the command that has the slices of a question wait for their turns."""
    encoded = [msgspec.msgpack.encode(one) for one in slices]
    return "EVAL", _ADD, 2, TURNS_KEY, turns_key(tenant), tenant, ttl_seconds, *encoded


def take_turn(line: PinnedConnection) -> Slice | None:
    """Return the slice whose turn it is; it is the caller's now. Raises redis.RedisError."""
    [found] = line.ask(("EVAL", _TAKE, 1, TURNS_KEY, turns_key("")))
    return None if found is None else _decoder.decode(found)
