"""CPU profiles in which every sample has a label value of its own, as a request id gives it."""

from __future__ import annotations

from functools import cache

from tests.support.profiles.pprof_model import NOW_NS, Profile, Sample, number

SAMPLE_NS = 10**7
ROUTES = 4
_PLACEHOLDER, _TIME_FIELD = "@@@@@@@@", 9


def unique_profile(serial: int, time_ns: int, values: int) -> bytes:
    """Return a profile of one second. Profiles with different ``serial`` share no ``request_id``."""
    encoded = _template(values).replace(_PLACEHOLDER.encode(), b"%08d" % serial)
    return encoded.replace(number(_TIME_FIELD, NOW_NS), number(_TIME_FIELD, time_ns), 1)


@cache
def _template(values: int) -> bytes:
    samples = [
        Sample(
            ((f"view_{at % ROUTES}", "app.py", 1),),
            (SAMPLE_NS,),
            (("request_id", f"{_PLACEHOLDER}-{at:04}"), ("route", f"/{at % ROUTES}")),
        )
        for at in range(values)
    ]
    return Profile(samples, duration_ns=10**9).encode()
