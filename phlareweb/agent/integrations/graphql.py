"""Splits the single route of a GraphQL API by operation, and sees the failures behind its status 200.

Strawberry, Graphene and Ariadne all run on graphql-core.
"""

from __future__ import annotations

import sys
from typing import Any

from phlareweb.agent.integrations.requests import running_request
from phlareweb.agent.labels import OTHER_NAME, BoundedNames
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.wrapping import wrap

#: Clients choose the names, which must not use up the label sets of other routes.
MAX_OPERATIONS = 500
_MAX_NAME_LENGTH = 100
_BATCH = "[batch]"


def _name_of(operation: Any) -> str:
    """Return the operation's name or, if it is anonymous, its first field."""
    names = (getattr(node, "name", None) for node in (operation, *operation.selection_set.selections))
    return next((str(name.value)[:_MAX_NAME_LENGTH] for name in names if name), OTHER_NAME)


def _fail_request(_context: Any, error: Any) -> None:
    """A resolver's exception fails the request. A ``GraphQLError`` is its message to the client, like a 4xx."""
    located = sys.modules["graphql.error"].GraphQLError
    cause = error.original_error if isinstance(error, located) else error
    if cause is not None and not isinstance(cause, located) and (running := running_request()):
        running.call.fail(cause)


def _hook_execution(profiler: ProcessProfiler, module: Any) -> None:
    executor = vars(module).get("Executor") or module.ExecutionContext  # version 3.3 renamed the class
    wrap(executor, "handle_field_error", before=_fail_request)
    if not profiler.config.free_text:  # clients choose the names of operations
        return
    names = BoundedNames(MAX_OPERATIONS, "GraphQL operations")

    def name_request(context: Any) -> None:
        if (running := running_request()) and (operation := getattr(context, "operation", None)):
            name = names[_name_of(operation)]
            running.set_variant(name if running.variant in ("", name) else _BATCH)

    wrap(executor, "execute_operation", before=name_request)


HOOKS = {"graphql.execution": _hook_execution}
