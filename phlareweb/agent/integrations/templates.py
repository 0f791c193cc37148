"""Registers Django and Jinja templates as they are compiled, so that stacks show their files and lines."""

from __future__ import annotations

from typing import Any

from phlareweb.agent.errors import suppress_own
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.template_frames import register_code, register_node, register_renderer
from phlareweb.agent.wrapping import wrap

#: The name and file of a template that was compiled from a string.
_UNNAMED = "<template>"


def _hook_django(_profiler: ProcessProfiler, module: Any) -> None:
    text_node = module.TextNode
    register_renderer(module.Node.render_annotated.__code__)

    def register(_result: None, parser: Any, _nodelist: Any, node: Any, token: Any) -> None:
        if type(node) is not text_node:
            with suppress_own(Exception):  # libraries create parsers without an origin, and tokens without a line
                name = parser.origin.template_name
                path = parser.origin.name if name else _UNNAMED
                register_node(node, (str(name or _UNNAMED), str(path), int(token.lineno)))

    wrap(module.Parser, "extend_nodelist", after=register)


def _hook_jinja(_profiler: ProcessProfiler, module: Any) -> None:
    def register(template: Any, _class: Any, _environment: Any, code: Any) -> None:
        with suppress_own(Exception):
            lines = tuple((generated, source) for source, generated in template.debug_info)
            register_code(code, str(template.name or _UNNAMED), str(template.filename), lines)

    wrap(module.Template, "from_code", after=register)  # templates from the bytecode cache also pass through it


HOOKS = {"django.template.base": _hook_django, "jinja2.environment": _hook_jinja}
