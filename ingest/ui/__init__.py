"""Django views of the pages. Their templates are in ``templates/``, their scripts in ``static/phlare``."""
