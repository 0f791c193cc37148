"""Shared use of Redis: key names, connections, pipelines, Celery's message format and the Redis clock."""
