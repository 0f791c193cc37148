"""Backup and restore of the bucket, the SQL database and the settings."""
