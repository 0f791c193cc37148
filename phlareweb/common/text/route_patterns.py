"""Shows routes that are regular expressions, as Django's ``re_path`` has them, in a readable form."""

from __future__ import annotations

import re
from collections.abc import Iterable

_IS_EXPRESSION = re.compile(r"\A/\^|\(\?|\\.|\$\Z")
#: An escape, a character class, the start of a group, a path converter or one character, with its quantifier.
_TOKEN = re.compile(
    r"(\\.|\[(?:\\.|[^\]\\])++\]|\((?:\?P<(\w+)>|\?:)?|<[\w:]+>|\{[a-zA-Z_][\w:]*\}|.)((?:[*+?]|\{[\d,]+\})*)",
    re.DOTALL,
)


def readable_route(route: str) -> str:
    """Return ``/users/<pk>/`` for ``/^users/(?P<pk>[^/.]+)/$``. Unnamed variable parts become ``*``.

    A route that is not a regular expression is returned unchanged.
    """
    if not _IS_EXPRESSION.search(route):
        return route
    groups = [["", ""]]  # the name and the text of each open group
    for token, name, quantifier in _TOKEN.findall(route):
        if token.startswith("("):
            groups.append([name, ""])
        elif token == ")" and len(groups) > 1:
            name, text = groups.pop()
            groups[-1][1] += _group(name, text, quantifier)
        elif token not in ("^", "$", r"\A", r"\Z"):
            is_class = token.startswith("[") or (token.startswith("\\") and token[1:].isalpha())
            groups[-1][1] += "*" if is_class or quantifier.strip("?") else token.removeprefix("\\")
    return re.sub(r"\*+", "*", groups[0][1]) if len(groups) == 1 else route


def _group(name: str, text: str, quantifier: str) -> str:
    if name:
        return f"<{name}>"
    if quantifier == "?":
        return f"[{text}]"
    if quantifier:
        return "*"
    return f"({text})" if "|" in text else text


def handler_title(label: str, name: str, method: str, variant: str) -> str:
    """Return the display name of a route or task. ``label`` is the label whose value is ``name``."""
    shown = readable_route(name) if label == "route" else name
    return " ".join(filter(None, (method, shown, variant and f"({variant})")))


def call_title(pairs: Iterable[tuple[str, str]]) -> str:
    """Return the display name of the call that has these labels, or an empty string if they are no call's."""
    labels = dict(pairs)
    route, method, variant = (labels.get(name, "") for name in ("route", "method", "variant"))
    return labels.get("task") or handler_title("route", route, method, variant)
