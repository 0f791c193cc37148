"""Makes migrations survive ``kill -9``.

Django records a migration that creates indexes in a second transaction. A kill between the two leaves tables that the
next run tries to create again.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from django.db import connection, transaction
from django.db.migrations.executor import MigrationExecutor


@contextmanager
def schema_transaction() -> Iterator[None]:
    """Open a transaction in which migrations can run. SQLite disables foreign keys only outside a transaction."""
    with connection.constraint_checks_disabled(), transaction.atomic():
        yield


def record_interrupted_migrations() -> None:
    """Record the migrations that were applied completely, but not recorded because the process was killed."""
    executor = MigrationExecutor(connection)
    graph, applied = executor.loader.graph, executor.loader.applied_migrations
    for key, node in graph.node_map.items():
        if applied and key not in applied and all(parent.key in applied for parent in node.parents):
            migration = graph.nodes[key]
            migration.initial = True  # Django compares only initial migrations with the schema
            if executor.detect_soft_applied(None, migration)[0]:
                executor.recorder.record_applied(*key)
