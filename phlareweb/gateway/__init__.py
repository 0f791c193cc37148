"""The layer between the web server and the WSGI application: a request gets a thread only once its body has arrived."""
