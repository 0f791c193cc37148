"""Feed damaged input to every parser for as long as you like: ``python -m tests.fuzz.long_run --help``.

An input fails if it is slow, or gives anything but a result or a clean rejection. It is then written to the current
folder, and the run continues.
"""

import argparse
import sys
import time
import traceback
from collections.abc import Iterable, Iterator
from pathlib import Path
from random import Random

from tests.fuzz.mutations import mutate
from tests.fuzz.target import Target
from tests.fuzz.targets import targets

#: The CPU time limit for one input.
SLOW_SECONDS = 1.0
_POOL = 500


def fuzz(name: str, target: Target, turns: Iterable[object], seed: int, keep: Path | None) -> int:
    """Run one target with one input per iteration; return the number of failed inputs, which are written to
    ``keep``.
    """
    rng = Random(seed)
    pool = list(target.seeds)
    for data in pool:
        target.run(data)  # warm-up, so that JIT compilation does not count as parse time
    fixed = len(pool)
    runs = failures = accepted = 0
    for _ in turns:
        data = mutate(rng.choice(pool), rng)
        start = time.thread_time()  # CPU time, so that other load on this machine does not count
        runs += 1
        try:
            is_valid = target.run(data)
            assert time.thread_time() - start < SLOW_SECONDS, "too slow"
        except Exception:
            failures += 1
            if keep is not None:
                path = keep / f"fuzz-{name}-{seed}-{runs}.bin"
                path.write_bytes(data)
                print(f"failed: {path}", file=sys.stderr)
            traceback.print_exc()
            continue
        if is_valid:  # valid and new: mutate it further, so that runs go deep
            accepted += 1
            if len(pool) < _POOL:
                pool.append(data)
            else:
                pool[rng.randrange(fixed, _POOL)] = data
    print(f"{name}: seed {seed}, {runs} inputs, {accepted} accepted, {failures} failed", flush=True)
    return failures


def during(seconds: float) -> Iterator[float]:
    """Yield until ``seconds`` have passed."""
    deadline = time.monotonic() + seconds
    while (now := time.monotonic()) < deadline:
        yield now


def main() -> int:
    """Run with the command-line arguments, and return the exit code."""
    parser = argparse.ArgumentParser(description="Feed damaged input to the parsers.")
    parser.add_argument("targets", nargs="*", help="which parsers; all by default")
    parser.add_argument("--seconds", type=float, default=60.0, help="time for each parser")
    parser.add_argument("--seed", type=int, default=time.time_ns() % (1 << 32), help="repeats a run")
    options = parser.parse_args()
    with targets() as known:
        unknown = set(options.targets) - known.keys()
        if unknown:
            parser.error(f"no such parser: {', '.join(sorted(unknown))}; there are {', '.join(known)}")
        chosen = options.targets or list(known)
        failed = sum(fuzz(name, known[name], during(options.seconds), options.seed, Path.cwd()) for name in chosen)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
