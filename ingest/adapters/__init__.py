"""Implementations of the use cases' ports on Redis, Celery, the Django ORM and object storage, one package per
subject.
"""
