"""The tenant ids that pushes name while multi-tenancy is off, in a real Redis."""

import pytest

from ingest.adapters.write_path.ignored_tenant_ids import RedisIgnoredTenantIds
from tests.support.ring.real_redis import Server

pytestmark = pytest.mark.integration


def test_all_processes_see_a_bounded_number_of_the_newest_ids(server: Server) -> None:
    with server.client() as client:
        writer, reader = RedisIgnoredTenantIds(client), RedisIgnoredTenantIds(client)
        for number in range(100, 200):
            writer.add(f"team-{number}")
        assert reader.all() == {f"team-{number}" for number in range(136, 200)}
