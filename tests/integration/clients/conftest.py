"""Which tests of this folder can run."""

import os

#: profilecli is built from a Pyroscope checkout, not from a registry. ``make profilecli`` passes its path.
collect_ignore = [] if os.environ.get("PHLARE_PROFILECLI") else ["test_profilecli.py"]
#: These tests depend on the registries' latest releases, not only on this code. ``make clients`` runs them.
collect_ignore += [] if os.environ.get("PHLARE_NEWEST_CLIENTS") else ["newest"]
