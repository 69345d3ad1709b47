"""The scopes of the tasks of a graph, which keeps its own progress."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from .._dual import block
from ..agents.history import ancestors
from ..agents.scope import Scope
from ..agents.session import Session
from ..errors import ApiError, Cancelled, StepCancelled, Stopped


class GraphRun:
    """One execution of a graph in this process."""

    def __init__(self, session: Session, position: int = 0) -> None:
        self.session, self._position = session, position
        self.tasks: dict[str, TaskScope] = {}
        self.paths: set[str] = set()
        self.tool_nodes: set[str] = set()
        self.retries = 0
        self.cancelled = False
        self._cancelled_before = set(session.cancellations.names)

    def inherits_cancellation(self, name: str) -> bool:
        """Return whether a step was cancelled before this invocation began."""
        history = self.session.history
        recorded = name in history.cancelled and history.sequences[name] < self._position
        return recorded or name in self._cancelled_before

    def _awaited(self) -> tuple[list[str], list[str]]:
        """Return the steps that the graph waits for, and those of the whole program."""
        names = [name for names in list(self.session.polls.values()) for name in names]
        return [name for name in names if not self.paths.isdisjoint(ancestors(name))], names

    def cancel(self) -> None:
        """End the waits of nodes in threads, which asyncio cannot cancel, and refuse their next steps."""
        self.cancelled = True
        for name in self._awaited()[0]:
            self.session.cancellations.add(name)

    @contextmanager
    def awake(self) -> Iterator[None]:
        """Keep the process while a node waits for a model, and another task for a message or timer."""
        done = threading.Event()

        def watch() -> None:
            while not done.wait(0.05):
                own, names = self._awaited()
                if names and not own:
                    # A wait with a timeout keeps the process running.
                    with suppress(ApiError, Cancelled, Stopped):
                        block(self.session.send("wait", {"steps": names[:1], "peek": True, "timeout": 1}))

        if self.session.replays:
            threading.Thread(target=watch, daemon=True).start()
        try:
            yield
        finally:
            done.set()


class TaskScope(Scope):
    """The scope of a task, or of a fiber or step in it. A replay skips the steps of finished tasks."""

    def __init__(self, plain: Scope, run: GraphRun, node_attempt: int = 1) -> None:
        vars(self).update(vars(plain))
        self.skippable = True
        self.run, self.node_attempt, self.retries = run, node_attempt, run.retries

    def child(self, path: str) -> Scope:
        return TaskScope(super().child(path), self.run)

    def claim(self, label: str, inputs: str = "", *, ordered: bool = False) -> str:
        name = super().claim(label, inputs, ordered=ordered)
        # Only steps have inputs. A fiber may still open, for cleanup steps.
        if self.run.cancelled and inputs and not self.cleanup:
            raise StepCancelled(name, "step_cancelled", "the program cancelled the graph")
        # Resuming a cancelled task replays its finished steps and starts the cancelled ones again.
        while self.run.inherits_cancellation(name):
            name += "+"
        return name
