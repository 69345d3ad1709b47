"""Reports a graph's tool calls to the `CallLog`, so that a call that an undo restores does not run twice."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from langchain_core.outputs import ChatResult
from langchain_core.tools import BaseTool
from langgraph.errors import GraphBubbleUp

from ..agents.carried_calls import CallMemo, call_key
from ..agents.session import Json
from .langgraph_scopes import invoked_scope
from .langgraph_steps import fingerprint
from .langgraph_tasks import TaskScope


def note_requests(scope: TaskScope, response: ChatResult) -> None:
    """Note the calls in a model's response."""
    if (origin := scope.graph_run.origin) and not scope.attempt:
        with scope.graph_run.database.transaction() as database:
            for generation in response.generations:
                for call in getattr(generation.message, "tool_calls", ()):
                    database.undo.calls.request(origin, call_key(call["name"], call["id"]))


@contextmanager
def tool_call(tool: BaseTool, given: Any, options: Json) -> Iterator[None]:
    """Give the steps of a tool call the outcomes that they had before an undo."""
    scope, call_id = invoked_scope(), options.get("tool_call_id")
    if not (scope and call_id and (origin := scope.graph_run.origin)) or scope.attempt:
        yield
        return
    database, call = scope.graph_run.database, call_key(tool.name, call_id)
    arguments = fingerprint(tool._filter_injected_args(given) if isinstance(given, dict) else given)

    def keep(step: str, outcome: Json) -> None:
        with database.transaction():
            error = database.outcomes.failure(outcome["name"])
            database.undo.calls.keep(origin, (call, arguments, step), outcome, error)

    with database.transaction():
        kept = database.undo.calls.kept(origin, call, arguments)
    carried = scope.session.carried_calls
    may_have_run = bool(carried and carried.pending.may_have_run(call_key(origin.thread, call)))

    def finish() -> None:
        with database.transaction():
            database.undo.calls.finish(origin, call)

    memo = None if kept is None else CallMemo(scope.memo.path, kept, keep, may_have_run)
    if memo:
        scope.graph_run.call_memos.append(memo)
    try:
        with memo.applied() if memo else nullcontext():
            yield
    except GraphBubbleUp:
        raise  # The call waits for the answer to its interrupt.
    except Exception:
        finish()
        raise
    finish()
