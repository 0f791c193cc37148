"""An upgrade of the profiler changes stacks, but is no change of the code and does not hide one."""

import pytest

from ingest.insights.releases.analysis.comparison import AlignedSides
from tests.support.comparing.sides import steady

WRAPPER = "main;_hook_flask.<locals>.dispatch_request"
REST = {"main;parse": 3000, "main;send": 2000}
CURRENT = {**REST, "main;cart;render": 2000, "main;cart;greenlet_spawn;Session.execute": 3000}
EARLIER = {
    "wrappers": {
        **REST,
        WRAPPER: 10,
        f"{WRAPPER};cart;render": 2000,
        f"{WRAPPER};cart;greenlet_spawn;Session.execute": 3000,
    },
    "greenlets": {**REST, "main;cart;render": 2000, "main;cart;greenlet_spawn": 10, "Session.execute": 3000},
}


@pytest.mark.parametrize("kind", EARLIER)
@pytest.mark.parametrize("direction", [1, -1])
def test_the_same_code_has_no_findings(kind, direction):
    found = AlignedSides(*(steady(EARLIER[kind]), steady(CURRENT))[::direction]).compare(0.02)
    assert (found.verdict, found.findings) == ("equal", ())


@pytest.mark.parametrize("kind", EARLIER)
def test_new_work_is_found(kind):
    found = AlignedSides(steady(EARLIER[kind]), steady({**CURRENT, "main;cart;tax": 1500})).compare(0.02)
    assert (found.verdict, [one.function for one in found.findings if one.is_cause]) == ("slower", ["tax"])


@pytest.mark.parametrize(("link", "loop"), [("[child task]", "main;Handle._run;"), ("[worker thread]", "")])
def test_work_that_continues_the_stack_that_started_it_is_no_finding(link, loop):
    before = steady({**REST, "main;cart": 50, f"{loop}work;render": 5000})
    after = {**REST, "main;cart": 50, f"main;cart;start;{link};work;render": 5000}
    assert AlignedSides(before, steady(after)).compare(0.02).findings == ()
    grown = AlignedSides(before, steady({**after, f"main;cart;start;{link};work;tax": 1500})).compare(0.02)
    assert [one.function for one in grown.findings if one.is_cause] == ["tax"]


def test_greenlets_keep_their_callers_if_both_sides_have_them():
    before = {**CURRENT, "Session.execute": 10}
    found = AlignedSides(steady(before), steady({**before, "main;cart;greenlet_spawn;Session.execute": 6000})).compare(
        0.02
    )
    assert next(one.callers[0] for one in found.findings if one.function == "Session.execute") == "greenlet_spawn"


@pytest.mark.parametrize("engine", ["Node.render_annotated", "root;block_content"])
def test_templates_in_place_of_their_engine_are_no_finding(engine):
    before = {**REST, f"main;cart;{engine};escape": 3000, f"main;shop;{engine};title": 2000}
    after = {**REST, "main;cart;cart.html;escape": 3000, "main;shop;shop/index.html;title": 2000}
    assert AlignedSides(steady(before), steady(after)).compare(0.02).findings == ()


def test_a_new_template_is_a_finding():
    both = {**CURRENT, "main;cart;cart.html": 500}
    found = AlignedSides(
        steady({**both, "main;block_user": 5}), steady({**both, "main;cart;offers.html": 1500})
    ).compare(0.02)
    assert [one.function for one in found.findings if one.is_cause] == ["offers.html"]
