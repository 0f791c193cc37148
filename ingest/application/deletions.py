"""Profile deletion for the API, the admin and the CLI."""

from __future__ import annotations

from ingest.adapters.catalogue import deletion_records

# Re-exported for the API, which may not import adapters.
new_deletion = deletion_records.new_deletion
save_deletion = deletion_records.save_deletion
deletion_document = deletion_records.deletion_document
list_deletions = deletion_records.list_deletions
