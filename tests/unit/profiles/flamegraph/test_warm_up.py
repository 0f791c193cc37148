"""The warm-up compiles exactly what requests run: no kernel is later called with other argument types."""

from types import ModuleType

import pytest
from numba.core.dispatcher import Dispatcher

from ingest.profiles.exports.dot import call_graph
from ingest.profiles.flamegraph import flamegraph_kernels, tree_encoding_kernels
from ingest.profiles.flamegraph.diff import build_diff
from ingest.profiles.flamegraph.flamegraph import build_flamegraph, top_functions
from ingest.profiles.flamegraph.tree_encoding import encode_tree
from ingest.profiles.stacks import line_kernels, pgo_kernels, projection_kernels, symbol_kernels
from ingest.profiles.stacks.function_lines import lines_of_function
from ingest.profiles.stacks.go_pgo import nearest_the_leaf
from ingest.profiles.stacks.projection import below_call_site_nodes, prune, subset
from ingest.profiles.stacks.symbols import merge_profiles
from tests.support.profiles.listings import collapsed
from tests.support.profiles.stack_model import Location, build_profile, plain


@pytest.mark.parametrize(
    "module",
    [symbol_kernels, projection_kernels, flamegraph_kernels, line_kernels, pgo_kernels, tree_encoding_kernels],
)
def test_real_use_after_the_warm_up_compiles_nothing(module: ModuleType) -> None:
    module.warm_up()
    kernels = {
        name: kernel
        for name, kernel in vars(module).items()
        if isinstance(kernel, Dispatcher) and kernel.py_func.__module__ == module.__name__
    }
    warm = {name: list(kernel.signatures) for name, kernel in kernels.items()}

    source = [((Location((("in", "f", 1), ("out", "f", 2)), 16, (4096, "bin")), *plain("other")), 2), (plain("b"), 1)]
    profile = merge_profiles([build_profile(source), build_profile([(plain(*(f"f{at}" for at in range(99))), 1)])])
    pruned = prune(profile.symbols, profile.node_self)
    subset(profile.symbols, profile.node_self > 0, depth_first=True)
    for build in (build_flamegraph, encode_tree, call_graph):
        build(pruned, 2)
    build_diff(pruned, profile, 2)
    for listing in (collapsed, top_functions):
        listing(profile)
    below_call_site_nodes(profile.symbols, ["out"])
    nearest_the_leaf(profile, 1, aggregate_callees=True)
    lines_of_function(profile, "out", 1)

    assert {name: list(kernel.signatures) for name, kernel in kernels.items()} == warm
    assert {name: len(signatures) for name, signatures in warm.items() if not name.startswith("_")} == {
        name: 1 for name in kernels if not name.startswith("_")
    }
