"""Reads and checks the environment variables from which ``phlareweb.settings`` is built."""
