"""Storage and delivery for rules and alerts: their tables, receivers, and the Alertmanager processes."""
