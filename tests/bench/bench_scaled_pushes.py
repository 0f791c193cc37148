"""Scales each pair of lists and strings in each protobuf format by ten: ``make bench ARGS=scaled_pushes``.

Prints each push whose cost grows faster than its size, and the number of pushes that overrun their budget. An
argument selects the formats whose name contains it.
"""

import json
import sys
from collections.abc import Sequence

from tests.bench.size import sized
from tests.support.formats.push_costs import MIB, measure_push
from tests.support.formats.scaled_messages import SCHEMAS, encode, size_pairs


def main(arguments: Sequence[str]) -> None:
    for name, schema in SCHEMAS.items():
        if arguments and not any(part in name for part in arguments):
            continue
        measure_push(name, encode(schema, {}))  # loads the kernels
        pairs, overruns = list(size_pairs(schema))[: sized(None, 1)], 0
        for small_sizes, large_sizes in pairs:
            small, large = (measure_push(name, encode(schema, sizes)) for sizes in (small_sizes, large_sizes))
            overruns += not large.is_bounded
            if large.outgrows(small) or not large.is_bounded:
                figures = {
                    "name": f"{name}: {' and '.join(large_sizes)}",
                    "input_kb": large.input_bytes // 1000,
                    "cpu_seconds": round(large.cpu_seconds, 2),
                    "growth_mib": large.memory_bytes // MIB,
                    "outcome": large.outcome,
                }
                print(json.dumps(figures), flush=True)
        print(
            json.dumps({"name": f"{name}: overruns", "pairs": len(pairs), "value": overruns, "goal": "<= 0"}),
            flush=True,
        )


if __name__ == "__main__":
    main(sys.argv[1:])
