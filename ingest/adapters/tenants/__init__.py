"""Per-tenant records in SQL and their in-memory caches: limits, API tokens, roles, page settings and ad-hoc
profiles.
"""
