"""Shared use of the SQL database: connections of long-lived threads, polled caches of tables, and the audit log."""
