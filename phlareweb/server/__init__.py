"""The server's processes, and the Django project around ``ingest`` and ``ring``. It requires Python 3.15."""
