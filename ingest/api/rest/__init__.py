"""The REST API under ``/api/v1``, which the pages and the ``phlare`` command use: views and serializers."""
