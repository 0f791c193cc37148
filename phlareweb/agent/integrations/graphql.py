"""Splits the single route of a GraphQL API by operation. Strawberry, Graphene and Ariadne all run on graphql-core."""

from __future__ import annotations

from functools import wraps
from typing import Any

from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.integrations.requests import running_request
from phlareweb.agent.labels import OTHER_NAME
from phlareweb.agent.profiler import ProcessProfiler

#: Clients choose the names, which must not use up the label sets of other routes.
MAX_OPERATIONS = 500
_MAX_NAME_LENGTH = 100
_BATCH = "[batch]"


def _name_of(operation: Any) -> str:
    """Return the operation's name or, if it is anonymous, its first field."""
    names = (getattr(node, "name", None) for node in (operation, *operation.selection_set.selections))
    return next((str(name.value)[:_MAX_NAME_LENGTH] for name in names if name), OTHER_NAME)


def _hook_execution(_profiler: ProcessProfiler, module: Any) -> None:
    # Version 3.3 renamed the class. Version 2 exports neither name.
    if (executor := vars(module).get("Executor") or vars(module).get("ExecutionContext")) is None:
        return
    original, names = executor.execute_operation, set[str]()

    def bounded(name: str) -> str:
        if name in names or len(names) < MAX_OPERATIONS:
            names.add(name)
            return name
        report_once(f"the limit of {MAX_OPERATIONS} GraphQL operations is reached: new ones are shown as {OTHER_NAME}")
        return OTHER_NAME

    @wraps(original)
    def execute_operation(context: Any, *arguments: Any, **keywords: Any) -> Any:
        if (running := running_request()) and (operation := getattr(context, "operation", None)):
            name = bounded(_name_of(operation))
            running.set_variant(name if running.variant in ("", name) else _BATCH)
        return original(context, *arguments, **keywords)

    executor.execute_operation = execute_operation


HOOKS = {"graphql.execution": _hook_execution}
