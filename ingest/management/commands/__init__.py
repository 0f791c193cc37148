"""``manage.py`` commands for operating the server."""
