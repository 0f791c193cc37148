"""What the client and the server share. Like all of the client, it runs on Python 3.11."""
