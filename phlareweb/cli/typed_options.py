"""Click parameter types whose error messages show the expected format."""

from __future__ import annotations

from typing import Any

import click

from phlareweb.common.text.units import no_count, no_percentage, parse_count, parse_percentage


class _Count(click.ParamType):
    name = "integer"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Parse a count, or fail with a usage error."""
        count = parse_count(value) if isinstance(value, str) else value
        return self.fail(no_count(value), param, ctx) if count is None else count


class _Percentage(click.ParamType):
    name = "float"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Parse a percentage, or fail with a usage error."""
        found = parse_percentage(value) if isinstance(value, str) else value
        return self.fail(no_percentage(value), param, ctx) if found is None else found


COUNT, PERCENTAGE = _Count(), _Percentage()
