"""A filter that selects whole stacks by the names of their functions."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from ingest.text.regex import RegexBudget, compile_regex

#: Maximum number of names and regular expressions per filter. Each include condition costs a pass over the stacks.
MAX_CONDITIONS: Final = 64
MAX_REGEX_CHARS: Final = 4096

NameTest = Callable[[bytes], object]


@dataclass(frozen=True, slots=True)
class FrameFilter:
    """Selects stacks by the function names in them.

    A stack is selected if every include condition matches one of its frames, and no exclude condition matches any
    frame. Regular expressions are RE2 and match anywhere in a name. Raises ValueError if a regular expression is
    invalid or the filter exceeds the size limits.
    """

    include_names: tuple[str, ...] = ()
    exclude_names: tuple[str, ...] = ()
    include_regexes: tuple[str, ...] = ()
    exclude_regexes: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        regexes = (*self.include_regexes, *self.exclude_regexes)
        count = len(self.include_names) + len(self.exclude_names) + len(regexes)
        if count > MAX_CONDITIONS:
            raise ValueError(
                f"the frame filter has {count} names and regular expressions, at most {MAX_CONDITIONS} are allowed"
            )
        budget = RegexBudget()
        for pattern in regexes:
            if len(pattern) > MAX_REGEX_CHARS:
                raise ValueError(
                    f"a regular expression has {len(pattern)} characters, at most {MAX_REGEX_CHARS} are allowed"
                )
            budget.charge(pattern)
            _compile_pattern(pattern)

    @property
    def included(self) -> list[NameTest]:
        """Return one predicate for each include condition. Each takes a UTF-8 function name."""
        return _tests(self.include_names, self.include_regexes)

    @property
    def excluded(self) -> list[NameTest]:
        """Return one predicate for each exclude condition. Each takes a UTF-8 function name."""
        return _tests(self.exclude_names, self.exclude_regexes)


def _tests(names: tuple[str, ...], regexes: tuple[str, ...]) -> list[NameTest]:
    return [*(name.encode().__eq__ for name in names), *(_compile_pattern(pattern).search for pattern in regexes)]


@lru_cache(maxsize=MAX_CONDITIONS)
def _compile_pattern(pattern: str) -> Any:
    return compile_regex(pattern, for_bytes=True)
