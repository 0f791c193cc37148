"""Heads, blocks and WAL records of metric samples."""
