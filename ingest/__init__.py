"""The database: write path, storage, read path, API and pages. See docs/explanation/architecture.md."""
