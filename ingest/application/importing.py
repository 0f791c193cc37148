"""Prepares an import of metrics."""

import fcntl
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager

from django.conf import settings
from ulid import ULID

from ingest.adapters.catalogue.deletion_records import metric_deletions_in
from ingest.adapters.catalogue.identity_records import upload_bucket
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.retention_preview import limits_in_force, limits_of_metrics
from ingest.adapters.catalogue.upload_register import UploadRegister
from ingest.maintenance.importing.admission import ImportPolicy
from ingest.maintenance.importing.service import Importer
from ingest.profiles.retention_rules import periods_of
from ingest.promql.series import Labels


@contextmanager
def importer(tenant: str, labels: Labels) -> Iterator[Importer]:
    """Yield an importer for a tenant.

    An import that is killed leaves temporary files behind. These are removed first, unless another import is running.
    """
    limits = limits_in_force(tenant)
    deletions = metric_deletions_in(tenant, 0, 2**63 - 1)
    policy = ImportPolicy(limits, periods_of(limits_of_metrics(limits)), labels, time.time_ns(), deletions)
    scratch = settings.INGEST.data_dir / "import"
    scratch.mkdir(parents=True, exist_ok=True)
    with (scratch / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            left = []
        else:
            left = [entry for entry in scratch.iterdir() if entry.is_dir()]
        for folder in left:
            shutil.rmtree(folder)
        fcntl.flock(lock, fcntl.LOCK_SH)
        register = UploadRegister(OrmCatalogue(), upload_bucket())
        yield Importer(tenant, policy, upload_bucket(), register.add, scratch, lambda: str(ULID()))
