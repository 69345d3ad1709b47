"""Writes the tokens of LangChain's models to a step's stream.

A model call uses the step that it runs in. A call that is no step, as of a completion model, gets one
that only carries the stream, with an attempt for each retry.
"""

from __future__ import annotations

import itertools
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any
from uuid import UUID

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.tracers.context import register_configure_hook
from langgraph.constants import TAG_NOSTREAM

from .._dual import block
from ..agents.attempt import Attempt
from ..agents.history import ancestors
from ..agents.scope import Scope, current, in_agent, labelled
from ..agents.session import FINISHED, Json
from ..errors import ApiError, Cancelled, Stopped, describe
from .langgraph_models import LABEL
from .langgraph_tasks import GraphRun
from .tokens import relay

_LABEL = labelled("model.stream", "0" * 12)
# After an edit or an operator's decision, a node may never repeat the call that a crash interrupted.
_ADDED_LABELS = (_LABEL, f"{LABEL}:", "tool:")
_OPTIONS = {
    "skippable": True,
    "on_crash": "retry",
    "max_attempts": 1_000_000,
    "writes": False,
    "preview": "",
    # The node's retry policy sets the pace.
    "backoff": {"initial": "1ms", "max": "1ms"},
}
_REFUSALS = (ApiError, Cancelled, Stopped)


class _StreamSteps:
    """The steps that carry the streams of one execution of a graph."""

    def __init__(self, run: GraphRun) -> None:
        self._run, self._session, self._lock = run, run.session, threading.Lock()
        self._taken: set[str] = set()
        self._unfinished: set[str] = set()
        self._closed = False
        self.attempts: dict[UUID, Attempt | None] = {}

    def begin(self, scope: Scope) -> Attempt | None:
        """Begin the first step of a task that is neither finished nor in use."""
        for number in itertools.count(1):
            name = scope.qualify(_LABEL) + (f"#{number}" if number > 1 else "")
            with self._lock:
                if self._closed or self._run.cancelled:
                    break
                if name in self._taken or name in self._session.history.sequences:
                    continue
                self._taken.add(name)
                self._unfinished.add(name)
            self._session.history.reached.add(name)
            request = {"name": name, "token": os.urandom(8).hex(), **_OPTIONS}
            step = block(self._session.poll("step", request, ("RUNNING", *FINISHED)))
            if step["state"] == "RUNNING":
                return Attempt(step)
            self._unfinished.discard(name)
            if any(outer in self._session.cancellations for outer in ancestors(name)):
                break
        return None

    def finish(self, call: UUID, outcome: Json) -> None:
        """End a call's attempt. After an error, the task's next call continues the step."""
        if attempt := self.attempts.pop(call, None):
            block(self._session.send("finish", attempt._outcome(**outcome)))
            (self._taken if "error" in outcome else self._unfinished).discard(attempt.name)

    def close(self) -> list[str]:
        """Return the steps that this or an earlier process left open."""
        history = self._session.history
        with self._lock:
            self._closed = True
            earlier = [
                name
                for name in history.open
                if name.rpartition("/")[2].startswith(_ADDED_LABELS)
                and name not in history.reached
                and not self._run.paths.isdisjoint(ancestors(name))
            ]
            history.reached.update(earlier)
            return [*self._unfinished, *earlier]


class _Listener(BaseCallbackHandler):
    """A handler for model events alone."""

    ignore_chain = ignore_agent = ignore_retriever = ignore_retry = True
    ignore_chat_model = ignore_custom_event = True


class _TokenRelay(_Listener):
    """In async code, LangChain calls these methods in a thread, so they may block."""

    def on_llm_new_token(self, token: Any, *, run_id: UUID, chunk: Any = None, **details: Any) -> None:
        text = chunk.text if chunk is not None else token
        if not (text and isinstance(text, str) and in_agent()) or TAG_NOSTREAM in (details.get("tags") or ()):
            return
        scope, steps = current(), _STEPS.get()
        with suppress(*_REFUSALS):
            attempt = scope.attempt
            if not attempt and steps:
                if run_id not in steps.attempts:
                    steps.attempts[run_id] = None
                    steps.attempts[run_id] = steps.begin(scope)
                attempt = steps.attempts[run_id]
            if attempt:
                with attempt.relaying:  # Parallel calls in one step share its stream.
                    block(relay(scope.session, attempt, text))

    def on_llm_end(self, response: Any, *, run_id: UUID, **_: Any) -> None:
        self._finish(run_id, {"result": None})

    def on_llm_error(self, error: BaseException, *, run_id: UUID, **_: Any) -> None:
        self._finish(run_id, {"error": {"message": describe(error)}})

    def _finish(self, call: UUID, outcome: Json) -> None:
        if steps := _STEPS.get():
            with suppress(*_REFUSALS):
                steps.finish(call, outcome)


class _StreamRequest(_Listener):
    """A model uses its streaming API if a handler has these two methods."""

    ignore_llm = True

    def tap_output_aiter(self, run_id: UUID, output: Any) -> Any:
        return output

    def tap_output_iter(self, run_id: UUID, output: Any) -> Any:
        return output


_STEPS: ContextVar[_StreamSteps | None] = ContextVar("prism_stream_steps", default=None)
_REQUEST: ContextVar[Any] = ContextVar("prism_stream_request", default=None)
_RELAY: ContextVar[Any] = ContextVar("prism_token_relay", default=_TokenRelay())  # noqa: B039
register_configure_hook(_RELAY, inheritable=True)
register_configure_hook(_REQUEST, inheritable=True)


@contextmanager
def streaming(run: GraphRun, *, force: bool) -> Iterator[None]:
    """Give the model calls in a graph's nodes steps to stream to. With `force`, all models stream."""
    session = run.session
    steps = _StreamSteps(run) if session.replays and not session.external else None
    tokens = _STEPS.set(steps), _REQUEST.set(_StreamRequest() if force else _REQUEST.get())
    try:
        yield
    finally:
        _STEPS.reset(tokens[0])
        _REQUEST.reset(tokens[1])
        if steps and (names := steps.close()):
            with suppress(*_REFUSALS):
                block(session.send("cancel_steps", {"steps": names}))
