"""Settings of a project whose applications have the same names as the server's packages."""

SECRET_KEY = "of a test"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "bakery.urls"
INSTALLED_APPS = ["phlareweb.agent", "ingest", "ring"]
