"""A progress bar for long-running commands."""

from collections.abc import Iterable, Iterator

from tqdm import tqdm


def show_progress(done: Iterator[object], total: int) -> Iterable[object]:
    """Wrap the iterable ``done`` in a progress bar, which is only shown on a terminal."""
    bar: Iterable[object] = tqdm(done, total=total, unit="item", disable=None)
    return bar
