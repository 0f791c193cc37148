"""Trials in which a part of some work stops succeeding, without a failed call."""

from __future__ import annotations

import math

import numpy as np

from tests.support.shortfalls.fleet import DAY, Fleet

#: The minutes within which each fault should be found.
FAULTS = {"destination": 6, "retries": 6, "statuses": 6, "queue": 6, "rate": 15}
#: From the end of the counts to the message: the wait for uploads, and the next tick.
_DELIVERY_MINUTES = 0.5


def faulty_fleet(fault: str, rate: float, share: float, onset: float, minutes: float, seed: int) -> Fleet:
    """Return a service in which ``share`` of the work is lost for ``minutes``. It then runs for another hour."""
    fleet = Fleet(int(onset + minutes) + 60, seed)
    calls = fleet.arrivals(rate * (1 + 0.5 * np.sin((fleet.minutes - onset) * 2 * np.pi / DAY) * (-1) ** seed))
    lost = fleet.random.binomial(calls, np.maximum(share * fleet.during(onset, minutes), 0.01 * (fault != "queue")))
    fleet.run("shop")
    fleet.serve("shop", "GET /", calls - lost if fault in ("statuses", "rate") else calls)
    if fault == "statuses":
        fleet.serve("shop", "GET /", lost, "HTTP 403")
    elif fault == "queue":
        fleet.run("mailer")
        fleet.send("shop", "mail", "mail", calls)
        fleet.consume("mailer", "mail", "mail", calls - lost, 10 * rate)
    elif fault != "rate":
        fleet.attempt("shop", "redis cache:6379", calls - lost)
        fleet.attempt("shop", "redis cache:6379", lost * (3 if fault == "retries" else 1), "ECONNREFUSED")
    return fleet


def minutes_to_report(fault: str, rate: float, share: float, days: int, seed: int) -> float:
    """Return the delay of the report, or infinity. The service has run for ``days`` and 40 minutes."""
    onset = days * DAY + 40 + np.random.default_rng(seed).uniform()
    reports = faulty_fleet(fault, rate, share, onset, 40, seed).reports(range(int(onset) + 3, int(onset) + 30))
    return next((minute - onset + _DELIVERY_MINUTES for minute, _ in reports), math.inf)
