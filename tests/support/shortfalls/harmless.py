"""Weeks of twenty services in which nothing breaks. Each week has a holiday and a change of the clocks."""

from __future__ import annotations

import numpy as np

from tests.support.shortfalls.fleet import DAY, HOUR, WEEK, Fleet


class HarmlessFleet(Fleet):
    """Each method adds one kind of service."""

    def __init__(self, weeks: int, seed: int) -> None:
        super().__init__(weeks * WEEK, seed)
        # The clocks change in the night to Sunday.
        self.local = self.minutes + HOUR * ((self.minutes + DAY - 2 * HOUR) // WEEK % 2)
        self.hours, self.days = self.local % DAY / HOUR, self.local // DAY
        holidays = 7 * np.arange(weeks) + self.random.integers(1, 5, weeks)
        self.is_workday = (self.days % 7 < 5) & ~np.isin(self.days, holidays)

    def _times(self, per_week: float) -> list[int]:
        return self.random.choice(self.minutes, self.random.poisson(per_week * len(self.minutes) / WEEK)).tolist()

    def _events(self, per_week: float, minutes: tuple[float, float], sizes: tuple[float, float] = (1, 1)) -> np.ndarray:
        values, uniform = np.zeros(len(self.minutes)), self.random.uniform
        for start in self._times(per_week):
            values = np.maximum(
                values, self.during(start + uniform(), uniform(*minutes)) * np.exp(uniform(*np.log(sizes)))
            )
        return values

    def _daily(self, spread: float) -> np.ndarray:
        return self.random.normal(0, spread, self.days[-1] + 1)[self.days]

    def _rate(self) -> float:
        return float(np.exp(self.random.uniform(np.log(3), np.log(300))))

    def shop(self, name: str) -> np.ndarray:
        """Quiet nights, campaigns, crawlers, password guessing, a flaky partner, and a route that a deploy retires."""
        rate, deploys = self._rate(), self._times(5)
        level = rate * (1 - 0.9 * np.cos((self.hours - 3) * np.pi / 12)) * np.where(self.is_workday, 1, 0.6)
        calls = self.arrivals(level * (1 + self._events(2, (10, 90), (0.5, 4))), self.random.uniform(0.05, 0.3))
        self.run(name, restarts=deploys)
        self.serve(name, "GET /item", calls)
        self.serve(
            name, "GET /item", self.arrivals(level / 30 + rate * self._events(7, (3, 120), (0.3, 20))), "HTTP 404"
        )
        self.serve(name, "GET [no route]", self.arrivals(0.3 + rate * self._events(7, (1, 60), (0.3, 20))), "HTTP 404")
        self.serve(name, "POST /login", self.random.binomial(calls, 0.1), "HTTP 302")
        self.serve(name, "POST /login", self.arrivals(level / 50 + self._events(2, (5, 200), (5, 100))), "HTTP 401")
        self.serve(name, "GET /old", self.random.binomial(calls, 0.5 * self.during(0, max(deploys[:1], default=0))))
        lost = self.random.binomial(calls, self._events(3, (0.2, 2.5)))
        self.attempt(name, "http partner:443", calls - lost, "HTTP 200", "/item")
        retried = self.random.poisson(calls * (0.01 + self._events(2, (5, 60), (0.2, 1))))
        self.attempt(name, "http partner:443", lost + retried, "HTTP 503", "/item")
        return calls

    def shop_with_worker(self, name: str) -> None:
        """The worker restarts, and gets newsletters that take it up to an hour."""
        calls = self.shop(name)
        capacity = 5 * calls.mean()
        sent = self.random.binomial(calls, 0.3) + (capacity * self._events(3, (1, 6), (1, 10))).astype(int)
        self.send(name, "mail", name, sent)
        self.run(f"{name}-worker")
        self.consume(f"{name}-worker", "mail", name, sent, capacity * (1 - self._events(5, (0.3, 2))))

    def office(self, name: str, scales_to_zero: bool = False) -> None:
        """Used on workdays, less at lunch. Its day ends within a minute or up to two hours."""
        ramp = self.random.choice([1 / 60, 0.5, 1, 2])
        is_open = np.clip(np.minimum(self.hours - 8, 18 + self._daily(0.15) - self.hours) / ramp, 0, 1)
        lunch = 1 - 0.5 * np.exp(-(((self.hours - 12.5) / 0.5) ** 2))
        calls = self.arrivals(self._rate() * is_open * lunch * self.is_workday, 0.2)
        self.run(name, np.convolve(calls, np.ones(15))[: len(calls)] > 0 if scales_to_zero else 1)
        self.serve(name, "GET /", calls)

    def serverless(self, name: str) -> None:
        self.office(name, scales_to_zero=True)

    def nightly_batch(self, name: str) -> None:
        self.run(name)
        is_on = (self.hours > 1) & (self.hours < 1 + 2 * np.exp(self._daily(0.3)))
        self.serve(name, "PUT /row", self.arrivals(self._rate() * is_on))

    def occasional_batch(self, name: str) -> None:
        self.run(name)
        self.consume(name, "import", name, self.arrivals(0.5 + 50 * self._events(6, (20, 300))), 200)

    def sessions(self, name: str) -> None:
        """A few users, each of whom keeps a page open that polls."""
        self.run(name)
        self.serve(name, "GET /poll", self.arrivals(6 * sum(self._events(25, (5, 90)) for _ in range(3))))

    def _cron(self, name: str, is_due: np.ndarray, minutes: float) -> None:
        starts = self.minutes[is_due]
        self.schedule(name, np.delete(starts, np.s_[37::41]), minutes)  # a deploy now and then costs a run

    def frequent_job(self, name: str) -> None:
        self._cron(name, self.local % 5 == 0, 1)

    def office_job(self, name: str) -> None:
        self._cron(name, (self.local % 30 == 0) & (self.hours >= 8) & (self.hours < 18) & (self.days % 7 < 5), 2)

    def workday_job(self, name: str) -> None:
        self._cron(name, (self.local % DAY == 150) & self.is_workday, 40)

    def manual_job(self, name: str) -> None:
        self.schedule(name, sorted(self._times(30)))


#: How often each kind occurs among twenty services. A shop with its worker is two.
HARMLESS_KINDS = {
    "shop": 3,
    "shop_with_worker": 3,
    "office": 3,
    **dict.fromkeys(("serverless", "nightly_batch", "occasional_batch", "sessions"), 1),
    **dict.fromkeys(("frequent_job", "office_job", "workday_job", "manual_job"), 1),
}


def harmless_fleet(weeks: int, seed: int) -> HarmlessFleet:
    fleet = HarmlessFleet(weeks, seed)
    for kind, count in HARMLESS_KINDS.items():
        for number in range(count):
            getattr(fleet, kind)(f"{kind}-{number}")
    return fleet
