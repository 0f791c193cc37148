"""Reads typed settings from environment variables. The readers never raise.

An invalid value is recorded as a :class:`Problem` and replaced by the default, so that one start reports all mistakes.
Problems are reported as Django system checks (:mod:`phlareweb.server.config.checks`), and prevent servers from
starting.

Every variable that is read is recorded as a :class:`DeclaredVariable`. These records are used to test the documentation
and to detect misspelt names.

The profiler also uses this module, so it only imports the standard library.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import TypeVar

Value = TypeVar("Value")

PREFIX = "PHLARE_"
#: A secret file has one line. A larger file means that the path is wrong.
MAX_SECRET_FILE_BYTES = 64 * 1024

#: Placeholders for redacted values. The patterns below match the credentials and secret parameters of a URL.
_SET, _HIDDEN = "(set)", "(hidden)"
_SIGN_IN = re.compile(r"(?<=://)[^\s/?#]*(?=@)")
_PARAMETER = re.compile(r"(?<=[?&])([^=&\s]*(?:pass|secret|token|key|auth)[^=&\s]*=)[^&#\s]*", re.IGNORECASE)

_DIGITS = re.compile(r"[+-]?[0-9]{1,18}(?:_[0-9]{3})*")
_TRUE = frozenset({"1", "true", "yes", "on"})
_FALSE = frozenset({"0", "false", "no", "off"})


class ProblemId(StrEnum):
    """The system check IDs for configuration problems. An ID is never reused."""

    NOT_A_BOOLEAN = "phlare.E001"
    NOT_A_NUMBER = "phlare.E002"
    NOT_A_SIZE = "phlare.E003"
    NOT_A_DURATION = "phlare.E004"
    NOT_A_CHOICE = "phlare.E005"
    OUT_OF_RANGE = "phlare.E006"
    SECRET_UNREADABLE = "phlare.E007"
    NOT_A_URL = "phlare.E008"
    CONFLICT = "phlare.E009"
    DATA_DIR_UNUSABLE = "phlare.E010"
    NOT_A_TOKEN = "phlare.E011"
    PLACEHOLDER_KEY = "phlare.E012"
    UNKNOWN_VARIABLE = "phlare.W001"
    PLACEHOLDER_TOKEN = "phlare.W003"
    DOUBTFUL_VALUE = "phlare.W004"

    @property
    def is_warning(self) -> bool:
        """Whether a server may start despite the problem."""
        return self.startswith("phlare.W")


@dataclass(frozen=True, slots=True)
class Problem:
    """A problem with one variable. It never contains the value of a secret."""

    id: ProblemId
    variable: str
    message: str
    hint: str = ""


@dataclass(frozen=True, slots=True)
class DeclaredVariable:
    """A variable's name, default and unit, as the documentation must list them."""

    name: str
    default: str
    unit: str


@dataclass(frozen=True, slots=True)
class EffectiveVariable:
    """A variable's effective value for display, with secrets redacted."""

    name: str
    value: str
    default: str
    is_set: bool


@dataclass(slots=True)
class Variables:
    """Reads settings from environment variables, and collects the problems found.

    An empty value counts as unset, because that is what ``PHLARE_X=`` means in a unit file or a compose file.
    """

    variables: Mapping[str, str]
    problems: list[Problem] = field(default_factory=list)
    declared: dict[str, DeclaredVariable] = field(default_factory=dict)

    def env_bool(self, name: str, default: bool) -> bool:
        """Return True for 1/true/yes/on and False for 0/false/no/off, ignoring case."""
        self._declare(name, "1" if default else "0", "boolean")
        return self._read(name, default, self._parse_bool)

    def env_int(self, name: str, default: int, *, unit: str, minimum: int = 0, maximum: int | None = None) -> int:
        """Return an integer between ``minimum`` and ``maximum``, inclusive."""
        self._declare(name, str(default), unit)

        def parse(text: str) -> int | Problem:
            value = self._whole_number(text)
            if isinstance(value, str):
                return Problem(ProblemId.NOT_A_NUMBER, name, value, f"Unit: {unit}.")
            return self._in_range(name, value, minimum, maximum, unit)

        return self._read(name, default, parse)

    def env_choice(self, name: str, default: str, choices: Collection[str]) -> str:
        """Return one of ``choices``, in lower case."""
        self._declare(name, default, " / ".join(choice for choice in choices if choice))

        def parse(text: str) -> str | Problem:
            if text.lower() in choices:
                return text.lower()
            hint = "Choose one of: " + ", ".join(sorted(choice for choice in choices if choice)) + "."
            return Problem(ProblemId.NOT_A_CHOICE, name, f"{text!r} is not a valid choice.", hint)

        return self._read(name, default, parse)

    def env_text(self, name: str, default: str = "", *, unit: str = "text") -> str:
        """Return a string with surrounding whitespace removed."""
        self._declare(name, default, unit)
        return self._read(name, default, lambda text: text)

    def env_list(self, name: str, default: Collection[str] = ()) -> list[str]:
        """Return the non-empty items of a comma-separated list."""
        self._declare(name, ",".join(default), "comma-separated")
        return self._read(name, list(default), lambda text: [part.strip() for part in text.split(",") if part.strip()])

    def env_path(self, name: str, default: Path, shown_default: str) -> Path:
        """Return an absolute path. A relative path is resolved against the working directory."""
        self._declare(name, shown_default, "path")
        return self._read(name, default, lambda text: Path(text).expanduser()).absolute()

    def env_secret(self, name: str) -> str:
        """Return the value of the variable, or the content of the file named by its ``_FILE`` variant, or ``""``.

        A problem is recorded if both variables are set or if the file is unreadable. A wrong volume mount must not make
        the server fall back to a default key.
        """
        file_name = f"{name}_FILE"
        self._declare(name, "", "secret")
        self._declare(file_name, "", "path")
        value, file = self._get(name), self._get(file_name)
        if value and file:
            message = f"{name} and {file_name} are both set."
            self.problems.append(Problem(ProblemId.CONFLICT, name, message, "Set only one of the two variables."))
            return ""
        if not file:
            return value
        try:
            with open(file, encoding="utf-8") as stream:
                return stream.read(MAX_SECRET_FILE_BYTES).strip()
        except (OSError, UnicodeDecodeError) as error:
            reason = error.strerror if isinstance(error, OSError) else "not UTF-8"
            self.problems.append(Problem(ProblemId.SECRET_UNREADABLE, file_name, f"{file!r} cannot be read: {reason}."))
            return ""

    def in_force(self) -> tuple[EffectiveVariable, ...]:
        """Return the effective value of every declared variable, with secrets and URL passwords redacted."""
        found = []
        for variable in self.declared.values():
            text = self._get(variable.name)
            shown = (
                (_SET if text else "") if variable.unit == "secret" else _without_passwords(text or variable.default)
            )
            found.append(EffectiveVariable(variable.name, shown, variable.default, bool(text)))
        return tuple(found)

    def unknown_variables(self) -> Iterator[Problem]:
        """Yield a warning for each undeclared ``PHLARE_*`` variable, with the closest known name."""
        for name in sorted(self.variables):
            if name.startswith(PREFIX) and name not in self.declared:
                near = difflib.get_close_matches(name, self.declared, n=1)
                hint = f"Did you mean {near[0]}?" if near else "docs/reference/settings.md lists every variable."
                yield Problem(ProblemId.UNKNOWN_VARIABLE, name, f"{name} is not a setting and has no effect.", hint)

    def _whole_number(self, text: str) -> int | str:
        """Parse an integer. Return an error message if it is invalid."""
        return int(text) if _DIGITS.fullmatch(text) else f"{text!r} is not a whole number: write digits only."

    def _declare(self, name: str, default: str, unit: str) -> None:
        self.declared[name] = DeclaredVariable(name, default, unit)

    def _get(self, name: str) -> str:
        return self.variables.get(name, "").strip()

    def _read(self, name: str, default: Value, parse: Callable[[str], Value | Problem]) -> Value:
        text = self._get(name)
        if not text:
            return default
        value = parse(text)
        if isinstance(value, Problem):
            problem = Problem(value.id, name, f"{name}: {value.message}", value.hint)
            self.problems.append(problem)
            return default
        return value

    def _parse_bool(self, text: str) -> bool | Problem:
        if text.lower() in _TRUE:
            return True
        if text.lower() in _FALSE:
            return False
        return Problem(ProblemId.NOT_A_BOOLEAN, "", f"{text!r} is not a boolean.", "Write 1 or 0.")

    @staticmethod
    def _in_range(name: str, value: Value, minimum: float, maximum: float | None, unit: str) -> Value | Problem:
        number = float(value)  # type: ignore[arg-type]
        if number < minimum or (maximum is not None and number > maximum):
            allowed = f"at least {minimum:g}" if maximum is None else f"from {minimum:g} to {maximum:g}"
            return Problem(ProblemId.OUT_OF_RANGE, name, f"{value} is out of range.", f"Must be {allowed} {unit}.")
        return value


def _without_passwords(text: str) -> str:
    return _PARAMETER.sub(rf"\1{_HIDDEN}", _SIGN_IN.sub(_HIDDEN, text))
