"""All distributors continue from the latest total of a series, never from an earlier total."""

import pytest
import redis

from ingest.adapters.redis.keys import totals_key
from ingest.adapters.write_path.redis_totals import RedisTotals
from ingest.distributor.deltas import TTL_SECONDS, TotalsUnavailableError

pytestmark = pytest.mark.integration


def test_a_total_is_replaced_only_if_unchanged_since_it_was_read(client: redis.Redis) -> None:
    one, other = RedisTotals(client), RedisTotals(client)
    names = [str(number) for number in range(1200)]
    assert one.swap("team-a", [(name, b"", b"\0\xff" + name.encode()) for name in names]) == [True] * 1200
    assert other.swap("team-a", [("0", b"", b"late"), ("1", b"\0\xff1", b"next")]) == [False, True]
    assert one.read("team-a", names) == [b"\0\xff0", b"next", *(b"\0\xff" + name.encode() for name in names[2:])]
    assert one.read("team-b", ["0"]) == [b""]
    assert 0 < client.ttl(totals_key("team-a", "0")) <= TTL_SECONDS


def test_a_total_from_an_earlier_redis_run_is_discarded(client: redis.Redis) -> None:
    client.set(totals_key("team-a", "0"), b"snapshot: an earlier total")
    totals = RedisTotals(client)
    assert (totals.read("team-a", ["0"]), totals.swap("team-a", [("0", b"", b"new")])) == ([b""], [True])


def test_no_total_is_guessed_while_redis_is_unavailable() -> None:
    unreachable = RedisTotals(redis.Redis(unix_socket_path="/nowhere", retry=None))
    with pytest.raises(TotalsUnavailableError):
        unreachable.read("team-a", ["0"])
    with pytest.raises(TotalsUnavailableError):
        unreachable.swap("team-a", [("0", b"", b"new")])
