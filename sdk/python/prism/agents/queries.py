"""Answers read-only calls outside the journal, while the program waits.

A thread fetches the calls. A handler runs only when the replay has ended and the program's own code
stands still: between two turns of its event loop, or while it is blocked in a step.
"""

from __future__ import annotations

import functools
import json
import sys
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from contextvars import Context, copy_context
from typing import Any, TypeVar

from .._dual import block, is_async
from .._json import dumps, untagged
from ..errors import ApiError, Cancelled, Stopped, UsageError, describe, print_traceback
from .scope import Scope, current
from .session import Json, Session
from .signature import Signature
from .waits import Call

F = TypeVar("F", bound=Callable[..., Any])


def query(function: F) -> F:
    """Answer calls of this function's name, even while the agent waits for a step.

    Use it inside the agent function, before the first `receive`. The function may read the program's
    variables, but must not change them.
    """
    scope = current()
    if scope.attempt:
        raise UsageError(f"a replay would skip a query in step {scope.attempt.name}; define it outside")
    signature = Signature(require_plain(function))
    queries_of(scope.session).register(signature.name, signature, function)
    return function


def require_plain(function: F) -> F:
    """Refuse an async function, during which the program would continue."""
    if is_async(function):
        raise TypeError(f"the read-only method {function.__name__} is async; define it with plain `def`")
    return function


def queries_of(session: Session) -> Queries:
    """Start to serve the agent's read-only calls."""
    if not session.queries:
        if "queries" not in (session.started.get("features") or ()):
            raise UsageError(
                "read-only methods need a newer Prism; upgrade all servers and this agent's node"
            )
        session.queries = Queries(session)
    asyncio = sys.modules.get("asyncio")
    if asyncio and asyncio._get_running_loop():
        from .dispatcher import dispatcher_of

        dispatcher_of(session)
    return session.queries


class Queries:
    """The read-only methods of one run, and the call that is being answered."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._declared = set(session.started.get("queries") or ())
        self._declaring = threading.Lock()
        # `None` stands for a handler that is about to be registered.
        self._handlers: dict[str, tuple[Signature, Callable[..., Any], Context] | None] = {}
        # Held while a handler runs, which keeps blocked calls from returning to the program.
        self._gate = threading.Condition()
        self._call: Json | None = None
        self._outcome: Json | None = None
        threading.Thread(target=self._serve, name="prism-queries", daemon=True).start()

    def expect(self, names: Iterable[str]) -> None:
        """Declare methods, whose calls then wait for `register`."""
        self._handlers.update({name: self._handlers.get(name) for name in names})
        self._declare(keep=True)

    def register(self, name: str, signature: Signature, function: Callable[..., Any]) -> None:
        """Set or replace a handler."""
        self._handlers[name] = signature, function, copy_context()
        self._declare(keep=True)

    def _declare(self, *, keep: bool) -> None:
        """With `keep`, earlier runs' names stay, because the program may still register them."""
        with self._declaring:
            names = set(self._handlers).union(self._declared if keep else ())
            if names != self._declared:
                block(self._session.send("query", {"methods": sorted(names)}))
                self._declared = names

    def note_wait(self) -> None:
        """Look again whether a waiting call can be answered."""
        with self._gate:
            self._gate.notify()

    def end_wait(self, call: Call) -> None:
        """Let the program continue, once no handler runs."""
        with self._gate:
            del self._session.waiting[call]
            self._gate.notify()

    def end_turn(self, has_timers: bool) -> None:
        """Answer on the event loop, whose tasks all wait."""
        if self._call:
            with self._gate:
                waits = has_timers or bool(self._session.waiting) or not self._session.history.sequences
                if waits and self._is_ready():
                    self._answer()

    def _serve(self) -> None:
        try:
            with suppress(Cancelled, Stopped):
                while not self._session.ended:
                    if call := block(self._session.send("query", {})).get("call"):
                        self._reply(call["id"], self._await_outcome(call))
        except ApiError as error:
            if not self._session.ended:
                print(f"prism: cannot serve read-only calls: {error}", file=sys.stderr)

    def _reply(self, call: str, outcome: Json) -> None:
        if not outcome:
            # An upgrade has removed the handler, so the call is an ordinary one.
            self._declare(keep=False)
            return
        try:
            block(self._session.send("query", {"reply": {"call": call, **outcome}}))
        except ApiError as error:
            block(self._session.send("query", {"reply": {"call": call, "error": describe(error)}}))

    def _await_outcome(self, call: Json) -> Json:
        with self._gate:
            self._call, self._outcome = call, None
            for dispatcher in list(self._session.dispatchers.values()):
                with suppress(RuntimeError):  # The loop is closed.
                    dispatcher.loop.call_soon_threadsafe(dispatcher.wake)
            while self._outcome is None:
                if self._session.ended:
                    raise Stopped("the program has ended")
                if self._is_blocked() and self._is_ready():
                    self._answer()
                else:
                    self._gate.wait()
            return self._outcome

    def _is_blocked(self) -> bool:
        """Return whether a blocking call holds up the program, including all its event loops."""
        threads = set(self._session.waiting.copy().values()) - {None}
        running = [each for each in list(self._session.dispatchers.values()) if each.loop.is_running()]
        return bool(threads) and all(each.thread in threads for each in running)

    def _is_ready(self) -> bool:
        """Return whether the handler exists, and the program waits only for outcomes that are new."""
        if not self._call or self._handlers.get(self._call["method"], ()) is None:
            return False
        history = self._session.history
        return all(
            call.has_outcome and not history.recorded_sequences(call.names)
            for call in list(self._session.waiting)
        )

    def _answer(self) -> None:
        call, self._call, self._outcome = self._call or {}, None, {}
        if handler := self._handlers.get(call["method"]):
            signature, function, context = handler
            self._outcome = context.copy().run(self._run, call, signature, function)
        self._gate.notify()

    def _run(self, call: Json, signature: Signature, function: Callable[..., Any]) -> Json:
        try:
            with Scope(self._session) as scope:
                scope.query = call["method"]
                result = functools.partial(function, **signature.arguments(call["body"]))()
                encoded = signature.encode("return", result) if call.get("from") else untagged(result)
                return {"result": json.loads(dumps(encoded))}
        except (Exception, SystemExit) as error:
            print_traceback(error)
            return {"error": describe(error)}
