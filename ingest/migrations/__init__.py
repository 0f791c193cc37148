"""Migrations of the SQL database."""
