"""Health checks of the database and the stored data. They import no storage engine, because commands run them."""

from collections.abc import Callable
from typing import Final

import redis
from django.db import OperationalError, connection

from ingest.adapters.catalogue.identity_records import read_pairing
from ingest.adapters.catalogue.overdue_data import read_overdue
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.catalogue.unreadable_blocks import quarantined_blocks, unreadable
from ingest.adapters.db.database import release_connection, renew, rows_of
from ingest.adapters.tenants import tenant_records
from ingest.operations.facts import StorageFacts
from ingest.operations.identity import Pairing

#: The locks that block reads of our tables, by transactions that began over two seconds ago. The start of another
#: user's transaction is hidden, so such a lock counts as soon as a statement waits for it.
_LONG_TABLE_LOCKS: Final = """
    SELECT class.relname, held.pid FROM pg_locks AS held
    JOIN pg_class AS class ON class.oid = held.relation
    LEFT JOIN pg_stat_activity AS session ON session.pid = held.pid
    WHERE held.mode = 'AccessExclusiveLock' AND class.relkind = 'r' AND class.relname ~ '^(ingest|auth|django)_'
        AND held.database = (SELECT oid FROM pg_database WHERE datname = current_database())
        AND pg_table_is_visible(class.oid)
        AND coalesce(
            session.xact_start < now() - interval '2 seconds',
            EXISTS (SELECT FROM pg_locks AS waiter WHERE waiter.relation = held.relation AND NOT waiter.granted)
        )
    ORDER BY held.granted DESC LIMIT 1
"""


def check_database() -> str:
    """Query the database and return its product name. Raises DatabaseError, also if one of our tables is locked."""
    try:
        if connection.vendor == "postgresql" and (locks := rows_of(_LONG_TABLE_LOCKS)):
            table, session = locks[0]
            raise OperationalError(
                f"The table {table} is locked by the session with pid {session}, perhaps a migration. Wait for it, or "
                f"end it with SELECT pg_terminate_backend({session})."
            )
        tenant_records.revision()
        return str(connection.display_name)
    finally:
        connection.close()  # the connection belongs to this thread


def read_storage_facts(client: redis.Redis, observe: Callable[[Pairing], None]) -> StorageFacts:
    """Return the state of the stored data, and pass its pairing to ``observe``.

    Raises BucketError and django.db.DatabaseError.
    """
    try:
        renew()
        pairing = read_pairing(blocks_bucket())
        observe(pairing)
        try:
            damaged, overdue = tuple(unreadable(client)), read_overdue(client)
        except redis.RedisError:
            damaged, overdue = (), ()
        tenant_of = quarantined_blocks()
    finally:
        release_connection()
    quarantined = tuple(sorted(tenant_of.keys() - {block.ulid for block in damaged}))
    tenants = tuple(tenant_of[ulid] for ulid in quarantined)
    return StorageFacts(pairing.mismatch, pairing.is_behind, damaged, quarantined, overdue, tenants)
