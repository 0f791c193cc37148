"""Implements the application's interfaces (ports) with Redis, Celery, the Django ORM and object storage.

There is one package per subject.
"""
