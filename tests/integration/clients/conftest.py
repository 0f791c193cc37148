"""Which tests of this folder can run."""

from __future__ import annotations

import os

#: profilecli is built from a checkout of Pyroscope and not from a registry: ``make profilecli`` says where it is.
collect_ignore = [] if os.environ.get("PHLARE_PROFILECLI") else ["test_profilecli.py"]
#: What registries have today is no claim about this code: ``make clients`` asks for it.
collect_ignore += [] if os.environ.get("PHLARE_NEWEST_CLIENTS") else ["newest"]
