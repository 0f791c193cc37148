"""Stacks of a Python program whose packages can be identified only by file name."""

from __future__ import annotations

from tests.support.profiles.stack_model import Location


def python_stack(text: str) -> tuple[Location, ...]:
    """Return the stack of ``"app.main json.dumps"``: package and function of each frame, from the root down."""
    frames = (frame.split(".") for frame in text.split())
    return tuple(Location(((name, f"/usr/lib/python3.12/{package}/x.py", 1),)) for package, name in frames)
