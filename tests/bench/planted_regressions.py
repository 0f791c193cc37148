"""Workloads for five packages from PyPI, and edits that make them slower. Each takes about two seconds of CPU time."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from tests.bench.size import sized

REQUIREMENTS = {
    "markdown": ["Markdown==3.11.5"],
    "sqlglot": ["sqlglot==30.41.0"],
    "pylint": ["pylint==4.2.3", "astroid==4.4.3"],
    "pygments": ["Pygments==2.21.1"],
    "docutils": ["docutils==0.23.2"],
}
WORKLOADS = {
    "markdown": ["markdown_py", "-x", "toc", "-x", "tables", "-f", "manual.html", "manual.md"],
    "sqlglot": ["python", "optimize.py"],
    "pylint": ["pylint", "--exit-zero", "--persistent=n", "--disable=R0801", "shop"],
    "pygments": ["pygmentize", "-f", "html", "-o", "prices.html", "prices.py"],
    "docutils": ["rst2html5", "manual.rst", "manual.html"],
}
_OPTIMIZE = '''\
import sqlglot
from sqlglot.optimizer import optimize

SCHEMA = {"orders": {"id": "int", "user_id": "int", "total": "double"}, "users": {"id": "int", "name": "text"}}
for number in range(80):
    query = f"""
        WITH large AS (SELECT * FROM orders WHERE total > {number} AND (id < 5 OR id > 9 + 1))
        SELECT u.name, SUM(l.total) AS spent FROM users u JOIN large l ON l.user_id = u.id
        WHERE u.id IN (SELECT user_id FROM orders WHERE total BETWEEN 1 AND {number}) GROUP BY 1 ORDER BY 2"""
    optimize(sqlglot.parse_one(query), SCHEMA).sql("duckdb")
'''
_FUNCTION = '''
def price_{0}(items, rate={0}):
    """Return the price of the *items*."""
    total = sum(item.price * rate for item in items if item.name != "gift {0}")
    if total > 100 and rate:
        return {{"total": total - 10, "count": len(items)}}
    return {{"total": total}}
'''
_MARKDOWN = (
    "## Options\n\nThe *option* `{0}` is **described** [here](/{0}).\n\n- one\n- two\n\na | b\n- | -\n1 | {0}\n\n"
)
_RST = "Option {0}\n============\n\nThe *option* ``{0}`` is **described** here.\n\n- one\n- two\n\n:a: {0}\n\n"


class Regression(NamedTuple):
    """An edit of a file in ``site-packages``."""

    name: str
    file: str
    old: str
    new: str
    line: str  #: a part of the line that a report must name

    @property
    def package(self) -> str:
        return self.file.partition("/")[0]


REGRESSIONS = [
    Regression(
        "a lost cache of ids",
        "markdown/extensions/toc.py",
        "self.sep), used_ids, id_counters)",
        "self.sep), used_ids)",
        "self.sep), used_ids)",
    ),
    Regression(
        "an eager log call",
        "sqlglot/optimizer/optimizer.py",
        "        optimized = rule(optimized, **rule_kwargs)\n",
        "        optimized = rule(optimized, **rule_kwargs)\n"
        "        __import__('logging').getLogger('sqlglot').debug('now %s', optimized.sql())\n",
        ".debug('now %s'",
    ),
    Regression(
        "a wait for each file",
        "pylint/lint/pylinter.py",
        "        self.current_file = module.file\n\n        try:\n            check_astroid_module(module)",
        "        self.current_file = module.file\n        __import__('time').sleep(0.05)\n\n"
        "        try:\n            check_astroid_module(module)",
        "sleep(0.05)",
    ),
    Regression(
        "an import",
        "pygments/cmdline.py",
        "import argparse\n",
        "import argparse\nimport asyncio, docutils.core, pylint.lint, sqlglot.executor, unittest\n",
        "import asyncio",
    ),
    Regression(
        "a quadratic loop",
        "docutils/writers/_html_base.py",
        "        self.body.append(self.starttag(node, 'p', ''))\n\n    def depart_paragraph",
        "        self.count = sum(part == '</p>' for part in self.body[::8])\n"
        "        self.body.append(self.starttag(node, 'p', ''))\n\n    def depart_paragraph",
        "self.count = sum(",
    ),
    Regression(
        "a deleted check of a cache",
        "sqlglot/optimizer/scope.py",
        "        if not self._collected:\n            self._collect()\n",
        "        self._collect()\n",
        "self._collect()",
    ),
    Regression(
        "an extra call in a recursion",
        "pylint/utils/ast_walker.py",
        "        visit_events = self.visit_events[cid]\n",
        "        self.current = astroid.as_string()\n        visit_events = self.visit_events[cid]\n",
        "astroid.as_string()",
    ),
    Regression(
        "a list that is rebuilt for each lookup",
        "markdown/core.py",
        "rstrip('/') in self.block_level_elements\n",
        "rstrip('/') in [name.lower() for name in self.block_level_elements]\n",
        "[name.lower() for name",
    ),
    Regression(
        "a quadratic copy in a generator",
        "pygments/lexer.py",
        "                    pos = m.end()\n                    if new_state is not None:\n",
        "                    pos = m.end()\n                    if new_state is not None:\n"
        "                        self.remaining = text[pos:]\n",
        "self.remaining = text[pos:]",
    ),
    Regression(
        "a pool that is never refilled",
        "docutils/parsers/rst/states.py",
        "        if use_default == 2:\n            self.nested_sm_cache.append(my_state_machine)\n"
        "        else:\n            my_state_machine.unlink()\n",
        "        my_state_machine.unlink()\n",
        "my_state_machine = state_machine_class(",
    ),
]


def write_inputs(folder: Path) -> None:
    """Write the files that the workloads read."""

    def repeated(template: str, count: int) -> str:
        return "".join(map(template.format, range(count)))

    (folder / "shop").mkdir(exist_ok=True)
    files = {
        "optimize.py": _OPTIMIZE,
        "manual.md": repeated(_MARKDOWN, sized(2500, 100)),
        "manual.rst": repeated(_RST, 1000),
        "prices.py": repeated(_FUNCTION, 3000),
        "shop/__init__.py": "",
        **{f"shop/prices_{number}.py": repeated(_FUNCTION, 30) for number in range(10)},
    }
    for name, text in files.items():
        (folder / name).write_text(text, "utf-8")
