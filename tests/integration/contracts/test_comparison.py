"""Which changes count as a break of a contract."""

from typing import Any

import pytest

from tests.integration.contracts.surface import breaks, signature_facts
from tests.integration.contracts.transcript import Step

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("changed", "is_break"),
    [
        (lambda name="", url="", *, added=0: None, False),
        (lambda name, url="", *, added: None, True),
        (lambda service, url="": None, True),
        (lambda name, added=0, url="": None, True),
        (lambda name, url="local": None, True),
    ],
)
def test_a_signature_may_only_accept_more(changed: Any, is_break: bool) -> None:
    old, new = ({"start": list(signature_facts(one))} for one in (lambda name, url="": None, changed))
    assert any(breaks(old, new)) == is_break


@pytest.mark.parametrize(
    ("code", "output", "is_break"),
    [
        (200, b'{"totals": [10000000000], "message": "reworded", "added": 1}', False),
        (200, b'{"totals": [10000000001]}', True),
        (200, b'{"totals": []}', True),
        (200, b"{}", True),
        (400, b'{"totals": [10000000000]}', True),
    ],
)
def test_a_response_may_only_gain_fields_and_change_its_wording(code: int, output: bytes, is_break: bool) -> None:
    step = Step(name="top", result={"code": 200, "output": {"totals": [10**10], "message": "done"}})
    assert bool(step.breaks(step.result_of(code, output))) == is_break
