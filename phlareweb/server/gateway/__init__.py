"""The HTTP gateway: receives request bodies without holding a thread, then runs the WSGI application."""
