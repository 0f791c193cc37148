"""Django's PostgreSQL backend with a bounded connection pool."""
