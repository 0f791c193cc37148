"""Makes the imports of a short command lazy, on Python 3.15 and later.

Such a command spends most of its time on modules that it never uses. The mode is set per process instead of per import
statement, because a server's processes must load the same modules before they fork and before their first request.
"""

from __future__ import annotations

import sys
from collections.abc import Collection


def defer_imports(importers: Collection[str]) -> None:
    """Make the top-level imports in these packages and modules lazy.

    None of them may import a module for its side effects, as ``ingest.models`` and generated protobuf modules do.
    """
    prefixes = tuple(f"{name}." for name in importers)
    if sys.version_info >= (3, 15):
        sys.set_lazy_imports_filter(lambda importer, _imported, _names: f"{importer}.".startswith(prefixes))
        sys.set_lazy_imports("all")
