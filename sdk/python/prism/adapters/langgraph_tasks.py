"""The scopes of the tasks of a graph, which keeps its own progress."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from ..agents.awake import keep_awake
from ..agents.carried_calls import CallMemo
from ..agents.history import ancestors
from ..agents.memo import StepMemo
from ..agents.scope import Scope
from ..agents.session import Session
from ..errors import StepCancelled

if TYPE_CHECKING:
    from .langgraph_calls import CallOrigin
    from .langgraph_database import Database

RUN: ContextVar[GraphRun | None] = ContextVar("prism_graph_run", default=None)


class GraphRun:
    """One execution of a graph in this process."""

    def __init__(
        self, session: Session, database: Database, serde: Any = None, turn: int = 0, position: int = 0
    ) -> None:
        self.session, self.database, self.serde = session, database, serde
        self.turn, self.position = turn, position
        # Set if the run belongs to an invocation in an actor's turn.
        self.origin: CallOrigin | None = None
        # The steps of the model requests that have failed, and the exceptions of the tool calls.
        self.failed_requests: set[str] = set()
        self.tool_errors: dict[str, Exception] = {}
        # The memos of the carried-over tool calls.
        self.call_memos: list[CallMemo] = []
        self.tasks: dict[str, TaskScope] = {}
        self.paths: set[str] = set()
        # The namespaces of the graph and of its subgraphs that have checkpoints.
        self.namespaces = {""}
        self.tool_nodes: set[str] = set()
        self.retries = 0
        self.cancelled = False
        self._cancelled_before = set(session.cancellations.names)

    def inherits_cancellation(self, name: str) -> bool:
        """Return whether a step was cancelled before this invocation began."""
        history = self.session.history
        recorded = name in history.cancelled and history.sequences[name] < self.position
        return recorded or name in self._cancelled_before

    def _own(self, names: list[str]) -> list[str]:
        """Select the steps of the graph's tasks."""
        return [name for name in names if not self.paths.isdisjoint(ancestors(name))]

    def cancel(self) -> None:
        """End the waits of nodes in threads, which asyncio cannot cancel, and refuse their next steps."""
        self.cancelled = True
        # The tasks stop in the background, possibly after the turn's undo.
        for memo in self.call_memos:
            memo.interrupt()
        for name in self._own(self.session.awaited()):
            self.session.cancellations.add(name)

    @contextmanager
    def awake(self) -> Iterator[None]:
        """Keep the process while a node waits for a model, and another task for a message or timer."""
        done = threading.Event()
        if self.session.replays:
            keep_awake(self.session, lambda names: not self._own(names), done.is_set)
        try:
            yield
        finally:
            done.set()


class TaskScope(Scope):
    """The scope of a task, or of a fiber or step in it. A replay skips the steps of finished tasks."""

    memo: StepMemo

    def __init__(self, plain: Scope, run: GraphRun, memo: StepMemo, node_attempt: int = 1) -> None:
        vars(self).update(vars(plain))
        self.skippable, self.memo = True, memo
        self.graph_run, self.node_attempt, self.retries = run, node_attempt, run.retries
        # The tool calls of a resumed task, which wait for each other.
        self.queued_calls: list[Future[None]] = []

    def child(self, path: str) -> Scope:
        return TaskScope(super().child(path), self.graph_run, self.memo)

    def claim(self, label: str, inputs: str = "", *, ordered: bool = False) -> str:
        name = super().claim(label, inputs, ordered=ordered)
        # Only steps have inputs. A fiber may still open, for cleanup steps.
        if self.graph_run.cancelled and inputs and not self.cleanup:
            raise StepCancelled(name, "step_cancelled", "the program cancelled the graph")
        # Resuming a cancelled task replays its finished steps and starts the cancelled ones again.
        while self.graph_run.inherits_cancellation(name):
            name += "+"
        return name
