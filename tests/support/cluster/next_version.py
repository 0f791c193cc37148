"""Settings of a web process whose static files differ: those in ``changed/`` of its data directory take precedence."""

from phlareweb.settings import *  # noqa: F403
from phlareweb.settings import DATA_DIR, STATICFILES_DIRS

STATICFILES_DIRS = [DATA_DIR / "changed", *STATICFILES_DIRS]
