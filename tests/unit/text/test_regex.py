"""A regular expression is rejected before it is compiled if that would take long."""

from random import Random

import pytest

from ingest.text.regex import MAX_COST, RegexBudget, compile_regex, estimate_cost

ATOMS = (
    "a",
    "abc",
    ".",
    r"\w",
    r"\W",
    r"\.",
    "[a-z]",
    "[^/]",
    r"[]\]]",
    "[[:alpha:]]",
    r"\pL",
    r"[\p{Greek}\d]",
    r"\Q(\E",
)
REPETITIONS = ("", "", "?", "*", "+?", "{3}", "{0,4}", "{2,}")


def pattern_of(random: Random, depth: int) -> str:
    parts = []
    for _ in range(random.randint(1, 3)):
        if depth and random.random() < 0.5:
            inner = "|".join(pattern_of(random, depth - 1) for _ in range(random.randint(1, 2)))
            atom = random.choice(("(", "(?:", "(?i:")) + inner + ")"
        else:
            atom = random.choice(ATOMS)
        parts.append(atom + random.choice(REPETITIONS))
    return "".join(parts)


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(5))
def test_the_estimate_bounds_the_size_of_the_compiled_program(seed: int) -> None:
    random = Random(seed)
    patterns = [pattern for _ in range(60) if estimate_cost(pattern := pattern_of(random, 2)) < MAX_COST // 10]
    assert len(patterns) > 30
    for pattern in patterns:
        assert compile_regex(pattern).programsize <= 10 + 2 * estimate_cost(pattern), pattern


@pytest.mark.parametrize(
    "pattern",
    [
        pytest.param("a{0,1000}" * 100, id="optional copies"),
        pytest.param("a?" * 30_000, id="optional characters"),
        pytest.param("(?:a|)" * 10_000, id="empty alternatives"),
        pytest.param(r"(?i)" + r"\PL|" * 1000, id="classes that merge into one"),
        pytest.param(r"(?:\pL){0}" * 1000, id="classes that occur 0 times"),
        pytest.param(r"(\pL{10}(?i)){20}", id="nested counts"),
        pytest.param("(" * 5000 + "a" + "){1000}" * 5000, id="deeply nested counts"),
    ],
)
def test_an_expensive_pattern_is_rejected(pattern: str) -> None:
    with pytest.raises(ValueError, match="too complex"):
        RegexBudget().charge(pattern)


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        pytest.param(
            "|".join(f"web-{n:x}.example.org" for n in range(2000)),
            "web-7.example.org",
            id="pods",
        ),
        (r"[\p{L}\d_]{1,63}", "größe"),
        (r"\w{1,1000}", "word"),
        (r"[{]1000[}]\{1000\}" * 200, "{1000}" * 400),
    ],
)
def test_a_real_pattern_is_accepted_and_charged_once(pattern: str, text: str) -> None:
    budget = RegexBudget()
    for _ in range(1000):
        budget.charge(pattern)
    assert compile_regex(pattern).fullmatch(text)
