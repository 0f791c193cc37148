"""What the ``manage.py`` commands share: option types, prompts and progress output."""
