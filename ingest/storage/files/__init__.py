"""Durable file operations, the bucket interface, and the errors of the storage engine."""
