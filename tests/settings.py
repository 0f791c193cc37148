"""The project's settings on a throw-away data directory, so that no test touches the data of the developer."""

import atexit
import os
import shutil
import tempfile

os.environ["PHLARE_DATA_DIR"] = tempfile.mkdtemp(prefix="phlareweb-tests-")
os.environ.setdefault("PHLARE_SECRET_KEY", "only for tests, of no use anywhere else")
atexit.register(shutil.rmtree, os.environ["PHLARE_DATA_DIR"], ignore_errors=True)

from phlareweb.settings import *  # noqa: E402, F403

# Django's test client has no socket whose user could be looked up. tests/integration/access tests the default.
ACCESS_ENABLED = False
OWN_HOST_NAMES = ["testserver", "profiles.example"]

PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]

# Create tables directly from the models. `make lint` checks that the migrations match, and every cluster runs them.
DATABASES = {"default": {**DATABASES["default"], "TEST": {"MIGRATE": False}}}  # noqa: F405

# Without this, each test's client would scan a thousand static files.
WHITENOISE_AUTOREFRESH = True
