"""Registers Django and Jinja templates as they are compiled, so that stacks show their files and lines."""

from __future__ import annotations

from contextlib import suppress
from functools import wraps
from typing import Any

from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.template_frames import register_code, register_node, register_renderer

#: The name and file of a template that was compiled from a string.
_UNNAMED = "<template>"


def _hook_django(_profiler: ProcessProfiler, module: Any) -> None:
    original, text_node = module.Parser.extend_nodelist, module.TextNode
    register_renderer(module.Node.render_annotated.__code__)

    @wraps(original)
    def extend_nodelist(parser: Any, nodelist: Any, node: Any, token: Any) -> None:
        original(parser, nodelist, node, token)
        if type(node) is not text_node:
            with suppress(Exception):  # libraries create parsers without an origin, and tokens without a line
                name = parser.origin.template_name
                path = parser.origin.name if name else _UNNAMED
                register_node(node, (str(name or _UNNAMED), str(path), int(token.lineno)))

    module.Parser.extend_nodelist = extend_nodelist


def _hook_jinja(_profiler: ProcessProfiler, module: Any) -> None:
    original = module.Template.from_code.__func__

    # Templates from the bytecode cache also pass through this method.
    @wraps(original)
    def from_code(cls: Any, environment: Any, code: Any, *arguments: Any, **keywords: Any) -> Any:
        template = original(cls, environment, code, *arguments, **keywords)
        with suppress(Exception):
            lines = tuple((generated, source) for source, generated in template.debug_info)
            register_code(code, str(template.name or _UNNAMED), str(template.filename), lines)
        return template

    module.Template.from_code = classmethod(from_code)


HOOKS = {"django.template.base": _hook_django, "jinja2.environment": _hook_jinja}
