"""A short fuzz run: every parser returns a result or a clean rejection for any input."""

from collections.abc import Iterator

import pytest

from tests.fuzz.long_run import fuzz
from tests.fuzz.target import Target
from tests.fuzz.targets import targets
from tests.support.kernels import warm_up_all

#: The number of inputs for each parser; slower parsers get fewer. It is a count, not a duration, so that every machine
#: tries the same inputs.
INPUTS = {
    **dict.fromkeys(("pprof", "pprof of Go", "old pprof", "record", "answer", "request", "selector"), 1500),
    **dict.fromkeys(("tree", "flamebearer", "form", "remote write 2.0", "gRPC frame"), 1500),
    **dict.fromkeys(("rules", "groups", "trie", "speedscope", "file", "upload", "jfr"), 400),
    **dict.fromkeys(("OTLP", "OTLP 1.9", "OTLP JSON", "OTLP metrics", "remote write"), 400),
    **dict.fromkeys(("PromQL", "template", "rule file"), 1500),
    **dict.fromkeys(("lines", "log", "block", "jfr labels"), 100),
}


@pytest.fixture(scope="module")
def known() -> Iterator[dict[str, Target]]:
    """All targets. Kernels are compiled first, so that compiling one for a damaged input is not timed as parsing."""
    warm_up_all()
    with targets() as found:
        yield found


@pytest.mark.parametrize("name", INPUTS)
def test_damaged_input_is_parsed_or_rejected_cleanly(known: dict[str, Target], name: str) -> None:
    assert fuzz(name, known[name], range(INPUTS[name]), seed=7, keep=None) == 0


def test_every_parser_has_a_fuzz_target_that_accepts_its_seeds(known: dict[str, Target]) -> None:
    assert set(known) == set(INPUTS)
    for name, target in known.items():
        assert all(target.run(seed) for seed in target.seeds), name
