"""``python -m tests.support.cluster.killed_migrate JOURNAL ARGUMENT...`` runs ``migrate`` and kills itself halfway.

The kill follows the first write or commit that is not in the file ``JOURNAL`` yet. Repeated runs are thus killed one
step later each time, until one succeeds.
"""

from __future__ import annotations

import hashlib
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import django
from django.core.management import execute_from_command_line
from django.db import connections

_WRITES = ("ALTER", "CREATE", "DELETE", "DROP", "INSERT", "UPDATE")


def main(journal: Path, arguments: list[str]) -> None:
    seen = journal.read_text().splitlines() if journal.exists() else []
    transaction = hashlib.sha256()  # identifies a statement by all statements since the last commit

    def step(sql: str) -> None:
        transaction.update(sql.encode())
        line = f"{transaction.hexdigest()[:16]} {' '.join(sql.split())[:100]}"
        if line not in seen:
            journal.write_text("\n".join([*seen, line]))
            os.kill(os.getpid(), signal.SIGKILL)

    def execute(run: Callable[..., Any], sql: str, values: Any, *rest: Any) -> Any:
        result = run(sql, values, *rest)
        if sql.lstrip().upper().startswith(_WRITES):
            step(f"{sql} {values[:2]}" if 'INTO "django_migrations' in sql else sql)
        return result

    def commit() -> None:
        nonlocal transaction
        real_commit()
        step("COMMIT")
        transaction = hashlib.sha256()

    django.setup()
    connection = connections["default"]
    real_commit, connection.commit = connection.commit, commit
    with connection.execute_wrapper(execute):
        execute_from_command_line(["manage.py", "migrate", "--skip-checks", *arguments])


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
