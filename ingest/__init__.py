"""The database: write path, storage, read path, API and pages. docs/architecture.md lists the packages by layer."""
