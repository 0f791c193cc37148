"""``phlareweb compile_kernels``: compiles all numeric kernels ahead of time into the cache."""

import gc
import multiprocessing
import os
import time
from collections.abc import Mapping
from concurrent.futures import Future, ProcessPoolExecutor, as_completed
from graphlib import TopologicalSorter
from typing import Any

from django.core.management.base import BaseCommand, CommandParser

from ingest.jit import compilation, kernel_cache

#: Runs shorter than this print nothing, since they have only verified the cache.
_QUIET_SECONDS = 2.0
_BAR_WIDTH = 20
_LOWEST_PRIORITY = 19


class Command(BaseCommand):
    """Compile the numeric kernels."""

    help = (
        "Compile the numeric kernels that are not in the cache yet. Compiling all kernels takes over a "
        "minute on two cores."
    )
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Add the command-line options."""
        parser.add_argument(
            "--core", action="store_true", help="compile only the kernels that every push and query needs"
        )
        parser.add_argument("--low-priority", action="store_true", help="run at the lowest priority")
        parser.add_argument(
            "--background",
            action="store_true",
            help="switch to the lowest priority once the kernels for pushing and showing a profile are compiled",
        )

    def handle(self, *_args: Any, **options: Any) -> None:
        if options["low_priority"]:
            os.nice(_LOWEST_PRIORITY)
        started = time.monotonic()
        names = kernel_cache.core_kernel_modules() if options["core"] else kernel_cache.kernel_modules()
        if missing := kernel_cache.missing(names):
            self._compile_side_by_side(missing, started, options["background"])
        kernel_cache.remove_unused_caches()
        took = time.monotonic() - started
        if took > _QUIET_SECONDS:
            self.stdout.write(f"compiled [{'#' * _BAR_WIDTH}] in {took:.0f} s")

    def _compile_side_by_side(self, names: list[str], started: float, in_background: bool) -> None:
        """Compile in parallel with one process per core, because the compiler is single-threaded."""
        # Compile in dependency order. A module also compiles its uncached callees, which would duplicate work.
        needs = kernel_cache.needs(names)
        order = TopologicalSorter(needs)
        order.prepare()
        urgency = urgencies(needs)
        awaited = set(names).intersection(compilation.first_kernel_modules())
        # ``up`` counts the modules that it waits for, as its progress page does.
        counted = compilation.first_kernel_modules() if in_background else names
        cores = min(len(names), os.process_cpu_count() or 1)
        ready: list[str] = []
        running: dict[Future[None], str] = {}
        spawn = multiprocessing.get_context("spawn")
        # Disable the garbage collector, which would repeatedly scan the compiler's long-lived objects.
        with ProcessPoolExecutor(cores, mp_context=spawn, initializer=gc.disable) as pool:
            for _ in names:
                ready = sorted([*ready, *order.get_ready()], key=urgency.__getitem__)
                while ready and len(running) < cores:
                    next_name = ready.pop()
                    running[pool.submit(_compile, next_name, in_background and not awaited)] = next_name
                finished = next(as_completed(running))
                name = running.pop(finished)
                finished.result()
                order.done(name)
                awaited.discard(name)
                if name in counted and time.monotonic() - started > _QUIET_SECONDS:
                    done = len(counted) - len(kernel_cache.missing(counted))
                    bar = "#" * (done * _BAR_WIDTH // len(counted))
                    self.stdout.write(f"compiling [{bar:.<{_BAR_WIDTH}}] {done} of {len(counted)} parts")
                    self.stdout.flush()


def urgencies(needs: Mapping[str, set[str]]) -> dict[str, tuple[bool, bool, int, int]]:
    """Return a priority for each kernel module. The module with the highest priority is compiled first.

    ``needs`` maps each module to the modules that it calls. Modules that are needed to push and show a profile come
    first, then the other core kernels, then the kernels for file formats. Ties are broken by the number of dependent
    modules, and then by size, because large modules take longest to compile.
    """
    first, core = compilation.first_kernel_modules(), kernel_cache.core_kernel_modules()
    return {
        name: (name in first, name in core, sum(name in needed for needed in needs.values()), _source_bytes(name))
        for name in needs
    }


def _compile(module: str, at_low_priority: bool) -> None:
    if at_low_priority:
        os.nice(_LOWEST_PRIORITY)
    # Imported lazily, because it loads the compiler, which only the pool's processes need.
    from ingest.jit.decorators import warm_up_module

    warm_up_module(module)


def _source_bytes(module: str) -> int:
    return kernel_cache.source_file(module).stat().st_size
