"""``manage.py`` commands that operate the database."""
