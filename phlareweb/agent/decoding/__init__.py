"""Turns the event log of the C extension into profiles. Runs in the uploader."""
