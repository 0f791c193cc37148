"""Fair scheduling of block workers: round-robin between tenants, and between the queries of each tenant.

A query is split into slices. Each slice is added to its tenant's queue, and one Celery message is sent per slice. The
message only wakes a worker. The worker then takes the next slice in fair order, which may not be the slice named in the
message.

Within a tenant, slices are served in rounds. The first slice of a new query joins the current round, so the new query
does not wait for running queries to finish.

Because of these turns, query ranges need no limit.
"""

from collections.abc import Sequence

import msgspec

from ingest.adapters.redis.keys import TURNS_KEY, turns_key
from ingest.adapters.redis.redis_pipeline import Command, PinnedConnection

#: KEYS: the list of tenants, this tenant's slices. ARGV: the tenant, the TTL in seconds, then the slices in order.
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

#: KEYS: the list of tenants. ARGV: the key prefix of the tenants' slices. Returns the next slice.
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
    """A reference to one *slice*: the part of a query that is sent to a block worker as a single request."""

    source: str  #: the label that the reply must carry
    request_name: str
    reply_to: str


_decoder = msgspec.msgpack.Decoder(Slice)


def adding(tenant: str, slices: Sequence[Slice], ttl_seconds: int) -> Command:
    """Return the Redis command that enqueues the slices of one query."""
    encoded = [msgspec.msgpack.encode(block_slice) for block_slice in slices]
    return "EVAL", _ADD, 2, TURNS_KEY, turns_key(tenant), tenant, ttl_seconds, *encoded


def dequeue_slice(connection: PinnedConnection) -> Slice | None:
    """Dequeue the next slice in fair order, or return None if there is none. Raises redis.RedisError."""
    [reply] = connection.execute(("EVAL", _TAKE, 1, TURNS_KEY, turns_key("")))
    return None if reply is None else _decoder.decode(reply)
