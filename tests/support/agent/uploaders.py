"""Finds the process that uploads for a profiled program."""

import psutil


def uploader_of(command: psutil.Process) -> psutil.Process:
    """Return the uploader of ``phlare run``, which is not a child of the command but has its id as an argument."""
    return next(
        one
        for one in psutil.process_iter(["cmdline"])
        if "uploader_main.py" in (line := " ".join(one.info["cmdline"] or ())) and f'"pid": {command.pid},' in line
    )
