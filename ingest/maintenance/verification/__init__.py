"""Verification of the bucket against the catalogue and against each block's checksums."""
