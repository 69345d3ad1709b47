"""Agents that serve messages and typed methods, and the proxies that call them."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar, cast, overload

from .._dual import Async, P, T, call_user, is_async
from .._json import untagged
from .._schema import method_schemas, schema
from .actions import Action, Duration, Plan, span
from .attribute_edits import note_access
from .program import Entry, Server, register, run_entry
from .queries import queries_of, require_plain
from .scope import current
from .session import Json
from .signature import Signature
from .subagents import Budget, plan_spawn
from .turns import TurnLoop

if TYPE_CHECKING:
    from typing_extensions import Concatenate, Unpack

A = TypeVar("A", bound="Actor")


class Method(Generic[P, T]):
    """An action on a proxy, and an ordinary method on `self`."""

    takes_messages = False

    def __init__(self, function: Callable[..., Any], read_only: bool = False) -> None:
        self.function, self.signature = function, Signature(function, method=True)
        self.read_only = read_only

    def __get__(self, instance: object, owner: type) -> Action[P, T]:
        return cast("Action[P, T]", self if instance is None else self.function.__get__(instance, owner))

    def plan(self, target: Json, /, *args: Any, **kwargs: Any) -> Plan[T]:
        """Describe a call of this method."""
        inspect.signature(self.function).bind(None, *args, **kwargs)
        body = self.signature.bind(args, kwargs)
        plan: Plan[T] = Plan("call", target, functools.partial(self.signature.decode, "return"))
        return plan.carry("body", body, lambda: self._encode(body))

    def arguments(self, body: Any) -> dict[str, Any]:
        """Decode the body of a call."""
        return self.signature.arguments(body)

    def schemas(self) -> Json:
        """Describe the body and the result."""
        return self._described(method_schemas(self.function))

    def _described(self, schemas: Json) -> Json:
        """Add the docstring's first paragraph, which callers see as the method's description."""
        if summary := inspect.cleandoc(self.function.__doc__ or "").partition("\n\n")[0]:
            schemas["input"] = {**schemas["input"], "description": " ".join(summary.split())}
        return schemas

    def _encode(self, body: Json) -> Any:
        try:
            return self.signature.encode_input(body)
        except TypeError:
            plain = untagged(body)
            try:
                self.signature.arguments(untagged(body))
            except TypeError:
                return plain  # The receiver refuses it, with the error that callers handle.
            raise


class MessageHandler(Method[P, T]):
    """A method whose only argument is the whole body."""

    takes_messages = True

    def __init__(self, function: Callable[..., Any]) -> None:
        super().__init__(function)
        parameters = list(inspect.signature(function).parameters)
        if len(parameters) != 2:
            raise TypeError(f"{function.__qualname__} must take `self` and the message's body")
        self._parameter = parameters[1]

    def plan(self, target: Json, /, *args: Any, **kwargs: Any) -> Plan[T]:
        body = inspect.signature(self.function).bind(None, *args, **kwargs).arguments.get(self._parameter)
        plan: Plan[T] = Plan("call", target, functools.partial(self.signature.decode, "return"))
        return plan.carry("body", body, lambda: self.signature.encode(self._parameter, body))

    def arguments(self, body: Any) -> dict[str, Any]:
        return {self._parameter: self.signature.decode(self._parameter, body)}

    def schemas(self) -> Json:
        hints = {"input": self._parameter, "output": "return"}
        return self._described({side: schema(self.signature.hint(name)) for side, name in hints.items()})


@overload
def on_message(function: Callable[Concatenate[Any, P], Async[T]]) -> Method[P, T]: ...
@overload
def on_message(function: Callable[Concatenate[Any, P], T]) -> Method[P, T]: ...
def on_message(function: Any) -> Any:
    """Give a method of an `Actor` the body of each message whose subject names no other method.

    A call of the method by its name does the same, and returns the result. If the method raises an
    exception, the turn fails and the actor's attributes return to their last saved values.
    """
    return MessageHandler(function)


class _Decorator(Protocol):
    def __call__(self, function: Callable[Concatenate[Any, P], T], /) -> Method[P, T]: ...


@overload
def method(function: Callable[Concatenate[Any, P], Async[T]]) -> Method[P, T]: ...
@overload
def method(function: Callable[Concatenate[Any, P], T]) -> Method[P, T]: ...
@overload
def method(*, read_only: bool) -> _Decorator: ...
def method(function: Any = None, *, read_only: bool = False) -> Any:
    """Expose a method of an `Actor`. Prism checks calls against schemas derived from its hints.

    A `read_only` method answers even while another call waits for a step. It is a plain function, gets
    a copy of the actor's public attributes and cannot use steps.
    """
    if function is None:
        return functools.partial(method, read_only=read_only)
    return Method(require_plain(function) if read_only else function, read_only)


class _Proxy(str):
    """An actor's full name, with an action for each method. As a string, it can be a step's argument."""


class _Spawner(Generic[P]):
    """Binds an action to a subclass, as `classmethod` binds a function."""

    def __init__(self, plan: Callable[Concatenate[Any, P], Plan[Any]]) -> None:
        self._plan = plan

    def __get__(self, instance: object, owner: type[A]) -> Action[P, A]:
        return Action(self._plan.__get__(owner))


class Actor:
    """An agent that serves one message or call at a time, until it is cancelled or its parent ends.

    The input gives the constructor's arguments. After each turn, the directory and the attributes
    without a leading underscore are saved. They are rebuilt from the class's hints.
    """

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        if reserved := _methods(cls).keys() & vars(Actor).keys():
            raise TypeError(f"{cls.__name__}.{min(reserved)} hides a method of prism.Actor; rename it")
        if len(handlers := [name for name, exposed in _methods(cls).items() if exposed.takes_messages]) > 1:
            raise TypeError(f"{cls.__name__} has @prism.on_message on {' and '.join(handlers)}; keep one")
        register(cls.__name__, actor_entry(cls))

    # A type checker would take these for a sign that every attribute exists.
    if not TYPE_CHECKING:

        def __getattribute__(self, name: str) -> Any:
            note_access(self, name)
            return super().__getattribute__(name)

        def __setattr__(self, name: str, value: Any) -> None:
            note_access(self, name, assigns=True)
            super().__setattr__(name, value)

        def __delattr__(self, name: str) -> None:
            note_access(self, name)
            super().__delattr__(name)

    @_Spawner
    def spawn(cls: Any, name: str, input: object = None, *, budget: Budget | None = None) -> Plan[Any]:
        """Start the class as a sub-agent and return a proxy for it."""
        # The sub-agent declares its own schemas, so that changed hints do not change this step.
        receiver = Signature(cls.__init__, method=True)
        return plan_spawn(cls.at, receiver, name=name, entry=cls.__name__, input=input, budget=budget)

    @classmethod
    def at(cls: type[A], name: object, *, timeout: Duration | None = None) -> A:
        """Return a proxy for an existing agent. Its calls time out after one hour by default."""
        proxy = _Proxy(name)
        for label, exposed in _methods(cls).items():
            target = {"to": str(name), "method": label, "timeout": span(timeout)}
            setattr(proxy, label, Action(functools.partial(exposed.plan, target)))
        return cast(A, proxy)

    @classmethod
    def serve(cls, external: str | None = None, **server: Unpack[Server]) -> None:
        """Run the class as the program's agent. The arguments are those of `Agent.run`."""
        run_entry(actor_entry(cls), external, server)


def _methods(cls: type) -> dict[str, Method[Any, Any]]:
    return dict(inspect.getmembers(cls, lambda member: isinstance(member, Method)))


def actor_entry(cls: type[Actor]) -> Entry:
    """Return the code that serves an actor class."""
    methods = _methods(cls)
    return Entry(
        cls.__module__,
        functools.partial(_serve, cls),
        any(is_async(exposed.function) for exposed in methods.values()),
        lambda: {name: exposed.schemas() for name, exposed in methods.items()},
    )


async def _serve(cls: type[Actor], input: Any) -> None:
    arguments, methods = Signature(cls.__init__, method=True).arguments(input), _methods(cls)
    if read_only := [name for name, exposed in methods.items() if exposed.read_only]:
        queries_of(current().session).expect(read_only)
    actor = await call_user(functools.partial(cls, **arguments))
    await TurnLoop(actor, methods).run()
