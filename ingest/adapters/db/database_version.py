"""Stops a release that is too old for the database. Uses no models, so it also works before Django is set up."""

import os
import sys

from django.conf import settings
from django.db import DatabaseError, connection

from ingest.storage.files.errors import NewerFormatError
from ingest.storage.files.versions import check_version


def reject_newer_database() -> None:
    """Raise :class:`SystemExit` if the database uses a format that this release cannot read. Called at startup.

    A database that is unavailable or not migrated is not an error, because that may change later.
    """
    if connection.vendor == "sqlite" and not os.path.exists(connection.settings_dict["NAME"]):
        return  # connecting would create the file
    try:
        connection.ensure_connection()
        with connection.wrap_database_errors:  # the driver's cursor, because Django's warns if apps are not loaded
            rows = connection.connection.execute("SELECT oldest_version FROM ingest_storageformatrecord").fetchall()
        for [oldest] in rows:
            check_version("The database", oldest, settings.VERSION)
    except NewerFormatError as error:
        sys.exit(str(error))
    except DatabaseError:
        return
    finally:
        connection.close()
