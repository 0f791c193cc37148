"""How far a long command is, on a terminal."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from tqdm import tqdm


def show_progress(done: Iterator[object], total: int) -> Iterable[object]:
    """Pass on what is done, and draw a bar for it where somebody watches."""
    bar: Iterable[object] = tqdm(done, total=total, unit="item", disable=None)
    return bar
