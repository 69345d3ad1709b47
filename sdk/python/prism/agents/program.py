"""The `agent` decorator, and a program's run from its input to its result."""

from __future__ import annotations

import functools
import os
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, TypedDict, overload

from .._dual import Async, T, block, call_user, is_async
from .._json import untagged
from ..errors import Cancelled, StepFailed, Stopped, UsageError, describe, leaves, print_traceback
from .actions import Action, Plan
from .cleanups import finish_tasks
from .scope import PROGRAM_PACKAGES, Scope, current, hosted_root, reading_scope
from .session import Json, Session
from .signature import Signature
from .waits import Call, perform

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from .subagents import Budget, Child


class Entry(NamedTuple):
    """Code that an agent can run. `main` takes the input."""

    module: str
    main: Callable[[Any], Async[Any]]
    asynchronous: bool
    methods: Callable[[], Json | None]


class Server(TypedDict, total=False):
    """Overrides for `PRISM_API`, `PRISM_TOKEN` and `PRISM_NAMESPACE`."""

    api: str
    token: str
    namespace: str


class AgentInfo(NamedTuple):
    """The agent as it was when this process started. `fence` counts its runs from 1.

    `type` and `key` are set in an agent of a deployed type, and in its sub-agents. A fork has its
    original's `key`, so only `name` is the agent's address.
    """

    name: str
    namespace: str
    fence: int
    input: Any
    cancelled: bool
    open_steps: list[Json]
    type: str | None = None
    key: str | None = None


# By name, and then by module.
ENTRIES: dict[str, dict[str, Entry]] = {}


def register(name: str, entry: Entry) -> None:
    """Let sub-agents find `entry` by name."""
    known = ENTRIES.setdefault(name, {})
    # Only a hosted program has sub-agents to tell apart. A test suite may import many programs.
    if (others := known.keys() - {entry.module}) and os.environ.get("PRISM_AGENT_SOCKET"):
        raise UsageError(f"{min(others)} and {entry.module} both define an agent {name}; rename one")
    known[entry.module] = entry
    PROGRAM_PACKAGES.add(entry.module.partition(".")[0])


def info() -> AgentInfo:
    """Describe the running agent."""
    session = reading_scope().session
    typed = {field: session.environ.get(f"PRISM_AGENT_{field.upper()}") or None for field in ("type", "key")}
    return AgentInfo._make(map({**session.started, **typed}.get, AgentInfo._fields))


class Agent(Generic[T]):
    """A function that runs as an agent or sub-agent."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function, self._signature = function, Signature(function)
        self._entry = Entry(function.__module__, self._main, is_async(function), lambda: None)
        register(self._signature.name, self._entry)
        self.spawn = Action(self._spawn)

    def run(self, external: str | None = None, **server: Unpack[Server]) -> T:
        """Run the program, or in a sub-agent the code that it was spawned for.

        `external` names an agent with `external: true`, which this process then runs with a token.
        """
        result: T = run_entry(self._entry, external, server)
        return result

    async def _main(self, input: Any) -> Any:
        result = await call_user(functools.partial(self._function, **self._signature.arguments(input)))
        # Only a parent decodes the result by its hint.
        session = current().session
        is_spawned = session.environ.get("PRISM_AGENT_ENTRY") and not session.external
        return self._signature.encode("return", result) if is_spawned and result is not None else result

    def _spawn(self, name: str, input: object = None, *, budget: Budget | None = None) -> Plan[Child[T]]:
        """Start the function as a sub-agent."""
        from .subagents import Child, plan_spawn

        decode = functools.partial(self._signature.decode, "return")
        entry = self._signature.name
        return plan_spawn(
            lambda full: Child(full, decode),
            self._signature,
            name=name,
            entry=entry,
            input=input,
            budget=budget,
        )


@overload
def agent(function: Callable[..., Async[T]]) -> Agent[T]: ...
@overload
def agent(function: Callable[..., T]) -> Agent[T]: ...
def agent(function: Callable[..., Any]) -> Agent[Any]:
    """Define an agent. An object as input gives keyword arguments; another value gives the first."""
    if isinstance(function, type):
        raise TypeError(f"@prism.agent takes a function; derive {function.__name__} from prism.Actor")
    return Agent(function)


def run_entry(entry: Entry, external: str | None, server: Server) -> Any:
    """Connect to Prism and run an entry to its end."""
    if external is not None:
        session = Session.remote(external, server.get("api"), server.get("token"), server.get("namespace"))
        block(session.start(entry.methods()))
        return drive(entry, Scope(session))
    if name := os.environ.get("PRISM_AGENT_ENTRY"):
        if name not in ENTRIES:
            raise UsageError(f"the program has no agent {name}; define or import it before calling run()")
        [entry] = ENTRIES[name].values()
    root = hosted_root(entry.methods())
    try:
        result = drive(entry, root)
    except Cancelled:
        sys.exit(0)
    except Exception:
        sys.exit(1)  # The error is already printed and recorded.
    except Stopped as error:
        sys.exit(f"prism: {error}")
    if name:
        sys.exit(0)  # The code after run() expects the parent's result.
    return result


def drive(entry: Entry, root: Scope) -> Any:
    """Run an entry in a session that has started."""
    if not entry.asynchronous:
        return block(_conclude(entry, root))
    import asyncio

    from .event_loop import install

    install()
    return asyncio.run(_conclude(entry, root))


async def _conclude(entry: Entry, root: Scope) -> Any:
    session = root.session
    try:
        with root:
            if session.started.get("queries"):
                from .queries import queries_of

                queries_of(session)
            try:
                result = await entry.main(session.started["input"])
            finally:
                if session.cancelled and entry.asynchronous:
                    await finish_tasks(session)
                if session.outside_work and (session.cancelled or session.started["cancelled"]):
                    from ..a2a.abandoned import cancel_open_tasks

                    await cancel_open_tasks(session)
        sys.stdout.flush()
        await perform(root, Call("other", (), lambda: session.call("complete", {"result": untagged(result)})))
        return result
    except BaseException as error:
        session.stopping = True
        causes = leaves(error)
        if cancelled := next((cause for cause in causes if isinstance(cause, Cancelled)), None):
            await session.cancellations.discard()
            await session.call("complete", {})
            raise cancelled from None
        if isinstance(error, Exception):
            if not session.external:
                # Prism may stop the process as soon as it has failed.
                print_traceback(error)
            step = next(filter(None, map(_failed_step, causes)), None)
            await session.cancellations.discard()
            await session.call("fail", {"message": describe(causes[0]), "step": step})
        raise
    finally:
        session.ended = True
        if session.queries:
            session.queries.note_wait()


def _failed_step(error: BaseException) -> str | None:
    """Name the step that a resume retries. Adapters mark the errors that they record with `prism_step`."""
    if isinstance(error, StepFailed):
        return error.step
    chain = [error]
    while (cause := chain[-1].__cause__ or chain[-1].__context__) and cause not in chain:
        chain.append(cause)
    return next(filter(None, (getattr(link, "prism_step", None) for link in chain)), None)
