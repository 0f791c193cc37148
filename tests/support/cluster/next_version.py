"""Settings of a web process with different static files: ``changed/`` in its data directory takes precedence."""

from phlareweb.settings import *  # noqa: F403
from phlareweb.settings import DATA_DIR, STATICFILES_DIRS

STATICFILES_DIRS = [DATA_DIR / "changed", *STATICFILES_DIRS]
