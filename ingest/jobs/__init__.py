"""Background work: what the Celery tasks do, and when it is due."""
