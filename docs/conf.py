"""Sphinx's configuration for ``make docs``.

The pages are plain Markdown that also reads well in the repository, and the site has the repository's layout. The
navigation is derived from docs/README.md, so a page that is not listed there fails the build.
"""

import re
import tomllib
from pathlib import Path

from sphinx.application import Sphinx

_DOCS = Path(__file__).resolve().parent
_PAGE_LINK = re.compile(r"\]\(([^)#]+)\.md\)")

project = "phlareweb"
release = tomllib.loads((_DOCS.parent / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"]
extensions = ["myst_parser", "sphinx_copybutton", "sphinx_reredirects"]

root_doc = "docs/README"
include_patterns = ["docs/**.md", "ingest/**.md", "phlareweb/**.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"]
exclude_patterns = [".*", "build", "data", "tests"]
redirects = {"index": f"{root_doc}.html"}

myst_heading_anchors = 4
smartquotes = False  # they would turn --option into a dash
highlight_language = "text"
html_theme = "furo"
html_title = f"{project} {release}"
html_show_copyright = html_copy_source = html_use_index = False
html_static_path = ["site.css"]
html_css_files = ["site.css"]


def _add_navigation(_app: Sphinx, name: str, source: list[str]) -> None:
    """Append to the root page one hidden table of contents per section, with the pages that the section links to."""
    if name == root_doc:
        for section in source[0].split("\n## ")[1:]:
            options = [":hidden:", f":caption: {section.splitlines()[0]}"]
            source[0] += "\n".join(["", "```{toctree}", *options, "", *_PAGE_LINK.findall(section), "```", ""])


def setup(app: Sphinx) -> None:
    app.connect("source-read", _add_navigation)
