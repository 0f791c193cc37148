"""Shared Redis helpers: key names, connections, pipelines, Celery's message format and the Redis clock."""
