"""``phlareweb.open`` and ``phlare sql``: stored blocks as DuckDB views, without a server."""
