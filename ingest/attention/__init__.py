"""Findings of the first page: slower releases, memory growth, unusual load, stopped senders and server problems."""
