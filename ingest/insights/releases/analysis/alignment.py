"""Removes the differences between two sides' stacks that come from the profiler, not from the profiled code."""

import re
from collections.abc import Set
from dataclasses import replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.callers import nearest
from ingest.profiles.stacks.columns import I64, StackProfile
from ingest.profiles.stacks.projection import function_names, project_by_name

#: The profiler's own wrappers, in stored profiles. Profiles by name have no files to recognize them by.
_WRAPPER: Final = re.compile(
    r"(?:_hook_(?:asgiref|django|fastapi|flask|rq|starlette|thread_pool)|AgentMiddleware|labelled\.__call__"
    r"|SuspendedTasks\._naming)\.<locals>\.|_NotifyingLoader\.exec_module$"
)
#: Profiles without template frames have a function of Django's or Jinja's engine in place of a template's frame.
_TEMPLATE: Final = re.compile(r".+\.(?:html?|txt|xml|j2|jinja2?)$")
_ENGINE: Final = re.compile(r"(?:\w*Node\.render_annotated|root|block_\w+)(?:\.<locals>\.\w+)*$")
#: Runs the work of asynchronous SQLAlchemy. Those profiles have that work without its callers.
_SPAWN: Final = "greenlet_spawn"
#: Below these frames is work that some profiles have without the stack that started it.
_LINKS: Final = frozenset({"[child task]", "[worker thread]"})


def aligned(left: StackProfile, right: StackProfile) -> tuple[StackProfile, StackProfile]:
    """Return two profiles by name in the form that both profilers could have recorded. Totals do not change."""
    was, now = (set(function_names(profile.symbols)) for profile in (left, right))
    dropped = {*filter(_WRAPPER.match, was | now), *_template_frames(was, now), *_template_frames(now, was)}
    if dropped:
        left, right = _without(left, dropped), _without(right, dropped)
    if _SPAWN in was | now:
        left, right = _detached_like(left, right), _detached_like(right, left)
    if links := _LINKS & (was ^ now):
        starts = set[str]().union(*(_names_of(side, _called_by(side, links)) for side in (left, right)))
        left, right = (_detached(side, _nodes_of(side, starts)) for side in (left, right))
    return left, right


def _template_frames(names: set[str], other: set[str]) -> set[str]:
    """Return the templates in ``names`` and the functions that ``other`` has in their place, if there are both."""
    if any(map(_TEMPLATE.match, other)):
        return set()
    templates, engines = set(filter(_TEMPLATE.match, names)), set(filter(_ENGINE.match, other - names))
    return templates | engines if templates and engines else set()


def _without(profile: StackProfile, names: set[str]) -> StackProfile:
    """Remove frames from the stacks. Their own values go to their callers."""
    parents, is_kept = profile.symbols.node_parent, ~_nodes_of(profile, names)
    is_kept[0] = False  # as `nearest` requires
    kept = np.maximum(nearest(parents, is_kept), 0)
    values = np.zeros_like(profile.node_self)
    np.add.at(values, kept, profile.node_self)
    return _rebuilt(profile, kept[parents], values)


def _detached_like(profile: StackProfile, other: StackProfile) -> StackProfile:
    """Make roots of the greenlets' functions that ``other`` has only as roots."""
    roots = _names_of(other, other.symbols.node_parent == 0) - _names_of(other, _called_by(other, {_SPAWN}))
    return _detached(profile, _called_by(profile, {_SPAWN}) & _nodes_of(profile, roots))


def _detached(profile: StackProfile, is_root: NDArray[np.bool_]) -> StackProfile:
    return _rebuilt(profile, np.where(is_root, 0, profile.symbols.node_parent), profile.node_self)


def _called_by(profile: StackProfile, names: Set[str]) -> NDArray[np.bool_]:
    return _nodes_of(profile, names)[profile.symbols.node_parent]


def _nodes_of(profile: StackProfile, names: Set[str]) -> NDArray[np.bool_]:
    """Return a mask of the nodes of these functions. Node 0 has no function."""
    is_named = np.array([name in names for name in function_names(profile.symbols)], np.bool_)
    return np.append(False, is_named[profile.symbols.node_location[1:]])


def _names_of(profile: StackProfile, nodes: NDArray[np.bool_]) -> set[str]:
    names = function_names(profile.symbols)
    return {names[at] for at in np.unique(profile.symbols.node_location[1:][nodes[1:]]).tolist()}


def _rebuilt(profile: StackProfile, parents: I64, values: I64) -> StackProfile:
    """Merge the stacks that are equal with the new parents."""
    return project_by_name(replace(profile.symbols, node_parent=parents.astype(np.uint32)), values)
