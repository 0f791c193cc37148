"""``manage.py`` commands that build and run the server."""
