"""Agents that serve typed methods, and the proxies that call them."""

from __future__ import annotations

import copy
import functools
import inspect
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar, cast, overload

from .._dual import Async, P, T, call_user, is_async
from .._hints import bound_hints, field_hints
from .._json import restore_recorded, store, untagged
from .._schema import method_schemas
from ..errors import describe, print_traceback
from .actions import Action, Duration, Plan, span
from .fibers import fiber
from .messages import Message, receive, reply
from .program import Entry, Server, register, run_entry
from .queries import queries_of, require_plain
from .scope import current
from .session import Json
from .signature import Signature
from .subagents import Budget, plan_spawn

if TYPE_CHECKING:
    from typing_extensions import Concatenate, Unpack

A = TypeVar("A", bound="Actor")


class Method(Generic[P, T]):
    """An action on a proxy, and an ordinary method on `self`."""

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
    """An agent that serves its methods one call at a time, until it is cancelled or its parent ends.

    The input gives the constructor's arguments. After each call, the directory and the attributes
    without a leading underscore are saved. They are rebuilt from the class's hints.
    """

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        if reserved := _methods(cls).keys() & vars(Actor).keys():
            raise TypeError(f"{cls.__name__}.{min(reserved)} hides a method of prism.Actor; rename it")
        register(cls.__name__, actor_entry(cls))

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
    functions = {name: exposed.function for name, exposed in _methods(cls).items()}
    return Entry(
        cls.__module__,
        functools.partial(_serve, cls),
        any(map(is_async, functions.values())),
        lambda: {name: method_schemas(function) for name, function in functions.items()},
    )


async def _serve(cls: type[Actor], input: Any) -> None:
    arguments = Signature(cls.__init__, method=True).arguments(input)
    methods, session = _methods(cls), current().session
    unbound = {name: exposed for name, exposed in methods.items() if exposed.read_only}
    if unbound:
        queries_of(session).expect(unbound)
    actor = await call_user(functools.partial(cls, **arguments))
    with fiber("calls") as calls:
        while True:
            for name, value in (calls.state or {}).items():
                vars(actor)[name] = restore_recorded(bound_hints(cls).get(name, Any), value)
            while unbound:
                name, exposed = unbound.popitem()
                queries_of(session).register(
                    name, exposed.signature, functools.partial(_read, actor, exposed)
                )
            await _dispatch(actor, methods, await receive.aio())
            await calls.stash.aio(_state(actor))


def _read(actor: Actor, exposed: Method[Any, Any], /, **arguments: Any) -> Any:
    """Call a read-only method on a copy, because a replay would not repeat its changes."""
    clone = copy.copy(actor)
    for name, value in list(vars(clone).items()):
        if name[0] != "_":
            with suppress(TypeError):  # In mid-turn, an attribute may hold a client or a lock.
                vars(clone)[name] = copy.deepcopy(value)
    return exposed.function(clone, **arguments)


def _state(actor: Actor) -> Json:
    cls: Any = type(actor)
    state = {}
    for name, value in vars(actor).items():
        try:
            if name[0] != "_":
                state[name] = store(field_hints(cls).get(name, Any), value)
        except TypeError as error:
            raise TypeError(f"cannot save {cls.__name__}.{name}: {error}") from None
    return state


@Action
def _typed_reply(message: Message, signature: Signature, result: object) -> Plan[Any]:
    plan: Plan[Any] = Plan("reply", {"call": message.call})
    return plan.carry("result", result, lambda: signature.encode("return", result))


async def _dispatch(actor: Actor, methods: dict[str, Method[Any, Any]], message: Message) -> None:
    """Serve a call. A plain message runs the method that its subject names, without a reply."""
    try:
        exposed = methods.get(message.subject or "")
        if exposed is None:
            raise LookupError(f"no method {message.subject!r}; use one of: {', '.join(methods)}")
        arguments = exposed.signature.arguments(message.body)
        result = await call_user(functools.partial(exposed.function, actor, **arguments))
        if message.call and message.sender:
            await _typed_reply.aio(message, exposed.signature, result)
        elif message.call:
            await reply.aio(message, untagged(result))
    except Exception as error:
        print_traceback(error)
        if message.call:
            await reply.aio(message, error=describe(error))
