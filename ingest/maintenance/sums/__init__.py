"""Keeps the sum blocks of each tenant and day in step with its compacted blocks."""
