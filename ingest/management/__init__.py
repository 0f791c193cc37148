"""Helpers shared by the ``manage.py`` commands: option types, prompts and progress output."""
