"""Deletion of blocks that are older than their tenant's retention period."""
