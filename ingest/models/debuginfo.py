"""Tables for the debug information of native binaries."""

from django.db import models

from ingest.profiles.tenant import MAX_TENANT_BYTES
from phlareweb.common.profiles.debug_state import DebugState


class DebugFileRecord(models.Model):
    """The state of one binary's debug information.

    A row is identified by tenant and build ID. The debug information itself is in the bucket.
    """

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    build_id = models.CharField(max_length=64, help_text="GNU build ID, hexadecimal.")
    name = models.CharField(max_length=255, blank=True, default="", help_text="Name of the file.")
    state = models.CharField(max_length=16, choices=[(state.value, state.value) for state in DebugState])
    has_names = models.BooleanField(default=False, help_text="Whether the binary's symbols are stored in the bucket.")
    problem = models.TextField(blank=True, default="", help_text="Why the last uploaded file cannot be used.")
    size_bytes = models.BigIntegerField("bytes", default=0, help_text="Size of the uploaded file.")
    changed_at_ms = models.BigIntegerField(help_text="When the record last changed, in Unix milliseconds.")

    class Meta:
        constraints = [models.UniqueConstraint(fields=["tenant", "build_id"], name="debug_file_by_build_id")]
        ordering = ["tenant", "-changed_at_ms"]

    def __str__(self) -> str:
        return f"{self.build_id} of {self.tenant}"
