"""The command that runs a program as the first process of a container."""

from __future__ import annotations

CONTAINER = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"]
