"""Validation of the Alertmanager configuration of a tenant."""
