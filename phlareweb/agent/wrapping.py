"""The one way in which the profiler wraps a function of the program or its libraries.

A wrapper guarantees the following, whatever its hooks do:

- It has the original's name, attributes, parameters and defaults, and is a coroutine or generator function if the
  original is one. It is compiled for that signature, because mocking libraries read the code object.
- The original runs once. Its arguments, result and exception pass unchanged, unless a hook replaces them on purpose.
- An error of a hook is reported and not raised. Any other exception reaches the program, even if it arrives while a
  hook runs; see ``errors.py``.
- A :class:`Scope` that was entered is left or aborted, and a context variable that was assigned is restored.
- Afterwards it refers to no argument or result, not even from a traceback.

Its visible effect is one more frame in the stack.

A wrapper is compiled for its function's signature. With ``functools.wraps`` alone, ``inspect.getfullargspec`` shows
``*args``, which breaks respx. wrapt would be a dependency of the profiled program.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial, update_wrapper
from types import CodeType, FunctionType, MethodType
from typing import Any, TypedDict, Unpack

from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.errors import is_own_error

#: The file of every wrapper's code. The brackets tell coverage tools and debuggers that there is no source.
WRAPPER_FILE = "</phlareweb/agent/wrapper>"

_CO_VARARGS, _CO_VARKEYWORDS, _CO_GENERATOR, _CO_COROUTINE, _CO_ASYNC_GENERATOR = 0x04, 0x08, 0x20, 0x80, 0x200


class Scope:
    """What the profiler changes for the duration of one call. Creating a scope must change nothing yet."""

    __slots__ = ()

    def enter(self) -> Any:
        """Make the change. Return the new arguments, if the wrapper replaces any."""

    def leave(self, result: Any, error: BaseException | None) -> Any:
        """Record how the original has ended, and undo the change. Return a replacement for the result, or None."""
        self.abort(None)

    def abort(self, error: BaseException | None) -> None:
        """Undo what is left of the change: :meth:`enter` and :meth:`leave` may have run fully, partly or not at all.

        This follows every exception. ``error`` is None if that is the profiler's own.
        """


class Hooks(TypedDict, total=False):
    """What a wrapper does, in this order.

    A hook receives as many of the original's first arguments as it has positional parameters, however the caller has
    passed them. Its keyword-only parameters select arguments by name. A missing argument is None.
    """

    #: The name of a parameter, or a built-in function. If the argument or the function's result is None, the hooks
    #: that precede the original are skipped. That check takes no frame.
    only_with: str | Callable[[], object]
    #: The hook's result is the value of the variable, which must have a default, while the original runs. Unlike a
    #: scope, this takes no object and no further frames.
    assigns: tuple[ContextVar[Any], Callable[..., object]]
    around: Callable[..., Scope | None]
    before: Callable[..., Any]
    #: Runs if the original has returned, and receives the result before the arguments.
    after: Callable[..., object]
    #: The positions of the arguments that are replaced: by what ``Scope.enter`` returns, or without a scope ``before``.
    replaces: tuple[int, ...]
    #: Whether the call lasts until its result has been awaited, even if the original is a plain function.
    is_async: bool


# At the recursion limit, the check for an own error would itself fail.
_GUARDED = "try:\n {}\nexcept RecursionError: {recover}\nexcept Exception:\n if not _absorb_(): raise\n {recover}"
# The garbage collector closes a coroutine in any context.
_RESTORE = "if _value_ is not _previous_ and _variable_.get() is _value_: _variable_.set(_previous_)"
_WRAPPER = """\
{define} wrapper({parameters}):
 _scope_ = _value_ = _previous_ = None
 try:
  {begin}
  {call}
  {end}
  return _result_
 except BaseException as _error_:
  try:
   {restore}
   if _scope_ is not None: _abort_(_scope_, _error_)
  except RecursionError: pass
  {variables} = None
  raise
"""


def wrap(owner: Any, name: str, **hooks: Unpack[Hooks]) -> None:
    """Replace a function of a module, or a method of a class, with its wrapper.

    A mock in the place of a method stays, because it does not expect the ``self`` that a wrapper would receive.
    """
    if type(method := vars(owner).get(name)) in (classmethod, staticmethod):
        setattr(owner, name, type(method)(wrapper(method.__func__, **hooks)))
    elif method is None or not isinstance(owner, type) or hasattr(type(method), "__get__"):
        setattr(owner, name, wrapper(getattr(owner, name), **hooks))


def wrapper(original: Any, **hooks: Unpack[Hooks]) -> Any:
    """Return a function that calls ``original`` and the hooks."""
    code = getattr(original, "__code__", None)  # proxies and Cython's functions have one too
    flags = code.co_flags if type(code) is CodeType else 0
    if flags & _CO_ASYNC_GENERATOR:
        raise TypeError("an asynchronous generator cannot be wrapped")
    if hooks.get("is_async") and not flags & _CO_COROUTINE:
        return _compile(original, _compile(original, original, _CO_COROUTINE, hooks), 0, {})
    return _compile(original, original, flags, hooks)


def absorb_own_error() -> bool:
    """Report the exception that is being handled, if it is the profiler's own. Otherwise the caller must raise it."""
    try:
        if (error := sys.exception()) is None or not is_own_error(error):
            return False
        # The message could contain the program's data.
        report_once(f"some calls or queries are not counted: a hook has raised {type(error).__name__}")
    except RecursionError:
        pass
    return True


def _abort(scope: Scope, error: BaseException | None) -> None:
    try:
        scope.abort(error)
    except Exception:
        if not absorb_own_error():
            raise


class _Signature:
    """The parameters of a function, as source text. Any other callable takes ``(*args, **kwargs)``."""

    def __init__(self, function: object) -> None:
        code = (function if type(function) is FunctionType else lambda *args, **kwargs: None).__code__
        names = iter(code.co_varnames)
        self._positional = [next(names) for _ in range(code.co_argcount)]
        self._keywords = [next(names) for _ in range(code.co_kwonlyargcount)]
        self._args = next(names) if code.co_flags & _CO_VARARGS else ""
        self._kwargs = next(names) if code.co_flags & _CO_VARKEYWORDS else ""
        self.variables = list(filter(None, (*self._positional, *self._keywords, self._args, self._kwargs)))

        args, kwargs = [f"*{self._args}"] if self._args else [], [f"**{self._kwargs}"] if self._kwargs else []
        parameters = [*self._positional, *(args or (["*"] if self._keywords else [])), *self._keywords, *kwargs]
        if code.co_posonlyargcount:
            parameters.insert(code.co_posonlyargcount, "/")
        self.parameters = ", ".join(parameters)
        self.arguments = ", ".join([*self._positional, *args, *(f"{name}={name}" for name in self._keywords), *kwargs])

    def arguments_for(self, hook: Any, *first: str) -> str:
        """Return the arguments of a hook, which is a function, a method, or a ``partial`` of these."""
        bound = len(first)
        if type(hook) is partial:
            hook, bound = hook.func, bound + len(hook.args)
        wanted = _Signature(hook.__func__ if type(hook) is MethodType else hook)
        names = wanted._positional[bound + (type(hook) is MethodType) :]
        positional = [self._at(position, name) for position, name in enumerate(names)]
        return ", ".join([*first, *positional, *(f"{name}={self.named(name)}" for name in wanted._keywords)])

    def assignment(self, positions: tuple[int, ...], value: str) -> str:
        """Return a statement that assigns ``value`` to the arguments at ``positions``."""
        named = len(self._positional)
        if max(positions, default=-1) >= named and not self._args:
            raise TypeError("a function has too few parameters")
        targets = [self._positional[at] if at < named else f"{self._args}[{at - named}]" for at in positions]
        statement = f"{', '.join(targets)} = {value}" if targets else value
        return statement if max(positions, default=-1) < named else f"{self._args} = [*{self._args}]; {statement}"

    def _at(self, position: int, name: str) -> str:
        if (index := position - len(self._positional)) < 0:
            return self._positional[position]
        by_name = self.named(name)
        return f"({self._args}[{index}] if {self._args}[{index}:] else {by_name})" if self._args else by_name

    def named(self, name: str) -> str:
        """Return an expression for the argument with this name, which is None if that is missing."""
        if name in self._positional or name in self._keywords:
            return name
        return f"{self._kwargs}.get({name!r})" if self._kwargs else "None"


def _source(signature: _Signature, flags: int, hooks: Hooks) -> str:
    def indented(text: str, depth: int = 1) -> str:
        return text.replace("\n", "\n" + " " * depth)

    def guarded(*statements: str) -> str:
        recover = "_scope_ = _scope_ and _abort_(_scope_, None)" if "around" in hooks else "pass"
        return _GUARDED.format(indented("\n".join(statements)), recover=recover) if statements else ""

    delegate = "await" if flags & _CO_COROUTINE else "yield from" if flags & _CO_GENERATOR else ""
    call, replaces = f"_result_ = {delegate} _original_({signature.arguments})", hooks.get("replaces", ())
    begin, end = [], []
    if assigns := hooks.get("assigns"):
        begin.append("_value_ = _previous_ = _variable_.get()")
        begin.append(f"_value_ = _assigns_({signature.arguments_for(assigns[1])})")
        begin.append("if _value_ is not _previous_: _variable_.set(_value_)")
        call = f"try: {call}\nfinally:\n {_RESTORE}"
    if around := hooks.get("around"):
        begin.append(f"_scope_ = _around_({signature.arguments_for(around)})")
        begin.append(f"if _scope_ is not None: {signature.assignment(replaces, '_scope_.enter()')}")
        on_error = guarded("if _scope_ is not None: _scope_.leave(None, _error_)")
        call = f"try:\n {indented(call)}\nexcept BaseException as _error_:\n {indented(on_error)}\n raise"
        end.append("if _scope_ is not None and (_new_ := _scope_.leave(_result_, None)) is not None: _result_ = _new_")
    if before := hooks.get("before"):
        begin.append(signature.assignment(() if around else replaces, f"_before_({signature.arguments_for(before)})"))
    if after := hooks.get("after"):
        end.append(f"_after_({signature.arguments_for(after, '_result_')})")
    if required := hooks.get("only_with"):
        value = signature.named(required) if isinstance(required, str) else "_only_with_()"
        begin = [indented("\n".join([f"if {value} is not None:", *begin]))]
    return _WRAPPER.format(
        define="async def" if flags & _CO_COROUTINE else "def",
        parameters=signature.parameters,
        begin=indented(guarded(*begin), 2),
        call=indented(call, 2),
        end=indented(guarded(*end), 2),
        restore=_RESTORE if assigns else "",
        variables=" = ".join([*signature.variables, "_scope_", "_result_", "_new_"]),
    )


def _compile(original: Any, target: Any, flags: int, hooks: Hooks) -> Any:
    """Return a function that looks like ``original`` and calls ``target``."""
    namespace: dict[str, Any] = {f"_{name}_": hook for name, hook in hooks.items()}
    namespace.update(__name__=__name__, _original_=target, _absorb_=absorb_own_error, _abort_=_abort)
    if "assigns" in hooks:
        namespace["_variable_"], namespace["_assigns_"] = hooks["assigns"]
    # Unlike `compile`, `exec` does not create the classes of the module `ast`, which takes a millisecond.
    exec(_source(_Signature(original), flags, hooks), namespace)
    function, name = namespace.pop("wrapper"), f"{getattr(original, '__name__', 'call')}_wrapper"
    function.__code__ = function.__code__.replace(co_filename=WRAPPER_FILE, co_name=name, co_qualname=name)
    if type(original) is FunctionType:
        function.__defaults__, function.__kwdefaults__ = original.__defaults__, original.__kwdefaults__
    return update_wrapper(function, original)
