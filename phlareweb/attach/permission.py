"""Checks for permission to read another process's memory, and explains how to get it."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

_SYS_PTRACE = 1 << 19
_SCOPE = Path("/proc/sys/kernel/yama/ptrace_scope")


@dataclass(frozen=True, slots=True)
class Circumstances:
    """The factors that determine whether we may read a process's memory."""

    is_root: bool
    is_own: bool  #: whether it runs as the same user
    has_capability: bool
    scope: int  #: kernel.yama.ptrace_scope; 0 if the kernel lacks Yama


def may_inspect(pid: int) -> bool:
    """Return whether the kernel lets us read a process's memory. The samplers need the same permission."""
    try:
        os.close(os.open(f"/proc/{pid}/mem", os.O_RDONLY))
    except PermissionError:
        return False
    return True


def circumstances(owner: int | None) -> Circumstances:
    """Return our privileges with respect to a process that belongs to ``owner``."""
    try:
        scope = int(_SCOPE.read_text(encoding="ascii"))
    except (OSError, ValueError):
        scope = 0
    status = Path("/proc/self/status").read_text(encoding="utf-8", errors="replace")
    effective = re.search(r"^CapEff:\s*([0-9a-f]+)", status, re.MULTILINE)
    return Circumstances(
        os.geteuid() == 0, owner == os.geteuid(), bool(effective and int(effective[1], 16) & _SYS_PTRACE), scope
    )


def what_it_needs(pid: int, found: Circumstances, command: Sequence[str]) -> str:
    """Explain why process ``pid`` cannot be read, and how to fix that.

    ``command`` is the command line that the user is advised to run as root.
    """
    if found.scope >= 3:
        return (
            "The kernel forbids attaching to processes, because kernel.yama.ptrace_scope is 3. Only a "
            "reboot can reset that value. Start the program with `phlare run` instead."
        )
    if found.is_root and not found.has_capability:
        return (
            f"Root cannot inspect process {pid}, because this container lacks the capability SYS_PTRACE. Run "
            "the command on the container's host, or add the capability. With Docker, use docker run "
            "--cap-add=SYS_PTRACE. In Kubernetes, set securityContext: "
            f"{{capabilities: {{add: [SYS_PTRACE]}}}}."
        )
    if found.is_root:
        return (
            f"The system denies access to process {pid}, although this command runs as root with SYS_PTRACE. The "
            "process may be in another user namespace, or AppArmor, SELinux or a sandbox may protect it. Run the "
            "command on the container's host, or start the program with `phlare run`."
        )
    why = (
        f"kernel.yama.ptrace_scope is {found.scope}"
        if found.is_own and found.scope
        else "the process has changed its privileges, or is protected from tracing"
        if found.is_own
        else "the process belongs to another user"
    )
    return (
        f"Only root may inspect process {pid}: {why}. Run:\n  sudo {shlex.join(command)}\nIn a container, "
        "open the shell as root: docker exec --user=root -it CONTAINER sh"
    )
