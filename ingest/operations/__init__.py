"""Operator actions on the ring (flush, read-only, shutdown, forget) and the health status of an installation."""
