"""Shared database helpers: connections of long-lived threads, polled table caches, and the audit log."""
