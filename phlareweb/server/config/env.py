"""Extends :mod:`phlareweb.common.variables` with the types that the server needs, such as sizes and durations."""

from dataclasses import dataclass

from phlareweb.common.text.token_text import clean_token, header_problem
from phlareweb.common.text.units import (
    format_bytes,
    format_duration,
    no_count,
    no_duration,
    no_price,
    no_size,
    parse_bytes,
    parse_count,
    parse_duration,
    parse_price,
)
from phlareweb.common.variables import DeclaredVariable, EffectiveVariable, Problem, ProblemId, Variables

__all__ = ["DeclaredVariable", "EffectiveVariable", "Environment", "Problem", "ProblemId"]


@dataclass(slots=True)
class Environment(Variables):
    """Reads typed settings from environment variables, and collects the problems found."""

    def env_bytes(self, name: str, default: int, *, minimum: int = 0, maximum: int | None = None) -> int:
        """Return a size in bytes. All suffixes are powers of 1024: ``64MiB``, ``64MB`` and ``64M`` are equal."""
        self._declare(name, format_bytes(default), "bytes")

        def parse(text: str) -> int | Problem:
            value = parse_bytes(text)
            if value is None:
                return Problem(ProblemId.NOT_A_SIZE, name, no_size(text))
            return self._in_range(name, value, minimum, maximum, "bytes")

        return self._read(name, default, parse)

    def env_switch(self, name: str) -> bool | None:
        """Return a boolean like :meth:`env_bool`, or None if the variable is not set."""
        value = self.env_bool(name, False)
        self._declare(name, "", "boolean")
        return value if self._get(name) else None

    def env_token(self, name: str) -> str:
        """Read a token like :meth:`env_secret`, and strip the stray characters that editors and shells may add."""
        token = clean_token(self.env_secret(name))
        problem = header_problem(token, "token")
        if problem:
            self.problems.append(Problem(ProblemId.NOT_A_TOKEN, name, f"{name}: {problem}"))
        return "" if problem else token

    def env_duration(self, name: str, default: float, *, minimum: float = 0.0, maximum: float | None = None) -> float:
        """Return a duration in seconds. Accepts ``90``, ``90s``, ``1m30s``, ``250ms``, ``1h``, ``7d`` and ``2w``."""
        self._declare(name, format_duration(default), "duration")

        def parse(text: str) -> float | Problem:
            value = parse_duration(text)
            if value is None:
                return Problem(ProblemId.NOT_A_DURATION, name, no_duration(text))
            return self._in_range(name, value, minimum, maximum, "seconds")

        return self._read(name, default, parse)

    def env_price(self, name: str) -> float:
        """Return a price without its currency, or 0 if it is not set."""
        self._declare(name, "0", "price")

        def parse(text: str) -> float | Problem:
            value = parse_price(text)
            return Problem(ProblemId.NOT_A_NUMBER, name, no_price(text)) if value is None else value

        return self._read(name, 0.0, parse)

    def _whole_number(self, text: str) -> int | str:
        """Parse a count with the same syntax as all other user input. Return an error message if it is invalid."""
        found = parse_count(text)
        return no_count(text) if found is None else found
