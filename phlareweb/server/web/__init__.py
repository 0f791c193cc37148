"""The WSGI layers and middleware around Django's views, and the static files."""
