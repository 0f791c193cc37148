"""Deleting profiles, for the API, the admin and the command."""

from __future__ import annotations

from ingest.adapters.catalogue import deletion_records

# What is used as it is, for the API, which knows no adapters.
new_deletion = deletion_records.new_deletion
save_deletion = deletion_records.save_deletion
deletion_document = deletion_records.deletion_document
list_deletions = deletion_records.list_deletions
