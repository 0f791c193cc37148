"""A continuous-profiling database. ``phlareweb.open`` reads its stored data without a server."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from phlareweb.archive.reader import open_archive as open

    __all__ = ["open"]


def load_ipython_extension(shell: object) -> None:
    """Add the magic ``%%phlare``. ``%load_ext phlareweb`` calls this."""
    from phlareweb.agent.cell_magic import register_magic

    register_magic(shell)


def __getattr__(name: str) -> object:
    """Import ``open`` lazily, because profiled programs import this package only for the profiler."""
    if name != "open":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from phlareweb.archive.reader import open_archive

    return open_archive
