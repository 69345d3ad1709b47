"""The checkpointer, and the names of the steps in its graphs' tasks."""

from __future__ import annotations

import asyncio
import sqlite3
import threading
from collections.abc import AsyncIterator, Generator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import CheckpointTuple
from langgraph.checkpoint.serde.base import SerializerProtocol
from langgraph.checkpoint.serde.types import RESUME
from langgraph.checkpoint.sqlite import SqliteSaver
from langgraph.config import get_config

from .._json import digest
from ..agents.directory import checkpoint, connect
from ..agents.scope import RESOLVERS, Scope, current, labelled
from .tasks import GraphRun, TaskScope

RUN: ContextVar[GraphRun | None] = ContextVar("prism_graph_run", default=None)
# A step in a node may call a model, so its three attempts span 40 seconds.
NODE_DEFAULTS = {"backoff": {"initial": 10, "factor": 3}}
_TOOL_DEFAULTS = {"on_exhausted": "raise"}
_selecting = threading.Lock()


def _task_scope(scope: Scope) -> Scope:
    """Name steps after their graph task. Recovery skips finished tasks, so counts across tasks shift."""
    try:
        config = get_config()
    except RuntimeError:
        return scope
    configurable = config.get("configurable", {})
    if not isinstance(saver := configurable.get("__pregel_checkpointer"), PrismSaver):
        return scope
    node, _, task = config["metadata"]["langgraph_checkpoint_ns"].rpartition("|")[2].partition(":")
    run = RUN.get() or saver._direct_run
    execution = getattr(configurable.get("__pregel_runtime"), "execution_info", None)
    attempt = getattr(execution, "node_attempt", 1)
    with _selecting:
        known = run.tasks.get(task)
        # A retry after an outage replays the node's steps. The program's own retry policy repeats them.
        if not known or (known.node_attempt < attempt and known.retries < run.retries):
            path = scope.qualify(labelled(node, digest(task)))
            known = run.tasks[task] = TaskScope(scope.child(path), run, attempt)
            saver._task_runs[task] = run
            if run is not saver._direct_run:
                run.paths.add(path)
                if scope.session.replays:
                    known.step_defaults = _TOOL_DEFAULTS if node in run.tool_nodes else NODE_DEFAULTS
    return scope if scope.path.startswith(known.path) else known


RESOLVERS.append(_task_scope)


class PrismSaver(SqliteSaver):
    """A checkpointer in the agent's directory. A write returns once the cluster has saved it."""

    def __init__(self, file: str = "langgraph.db", *, serde: SerializerProtocol | None = None) -> None:
        super().__init__(connect(file), serde=serde)
        self.setup()
        self.conn.execute("CREATE TABLE IF NOT EXISTS invocations (name PRIMARY KEY, start, type, output)")
        self.conn.execute("CREATE TABLE IF NOT EXISTS unfinished (thread PRIMARY KEY, name)")
        self.conn.execute("CREATE TABLE IF NOT EXISTS failures (step PRIMARY KEY, error)")
        self._beginning = threading.Lock()
        # LangGraph saves some writes outside the context of their run.
        self._task_runs: dict[str, GraphRun] = {}
        # For graphs that run without `invoke`.
        self._direct_run = GraphRun(current().session)
        # The cancelled execution that may still write to each thread.
        self._stopping: dict[str, asyncio.Task[Any]] = {}

    @contextmanager
    def cursor(self, transaction: bool = True) -> Generator[sqlite3.Cursor, None, None]:
        with super().cursor(transaction) as cursor:
            yield cursor
        # A step that declared writes saves the directory when it ends.
        if transaction and not current().writer:
            checkpoint()

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        super().put_writes(config, writes, task_id, task_path)
        # A task that runs again, as after an interrupt, must replay its steps from the first.
        if any(channel != RESUME for channel, _ in writes) and (run := self._task_runs.pop(task_id, None)):
            run.tasks.pop(task_id, None)

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return await asyncio.to_thread(self.get_tuple, config)

    async def alist(self, config: RunnableConfig | None, **options: Any) -> AsyncIterator[CheckpointTuple]:
        for found in await asyncio.to_thread(lambda: [*self.list(config, **options)]):
            yield found

    async def aput(self, *args: Any, **kwargs: Any) -> RunnableConfig:
        return await asyncio.to_thread(self.put, *args, **kwargs)

    async def aput_writes(self, *args: Any, **kwargs: Any) -> None:
        await asyncio.to_thread(self.put_writes, *args, **kwargs)

    async def adelete_thread(self, thread_id: str) -> None:
        await asyncio.to_thread(self.delete_thread, thread_id)

    async def aget_delta_channel_history(self, **options: Any) -> Any:
        return await asyncio.to_thread(self.get_delta_channel_history, **options)

    def _query(self, statement: str, *values: object) -> Any:
        """Return the first row, if any. The next save includes the changes."""
        with super().cursor() as cursor:
            return cursor.execute(statement, values).fetchone()

    def _output(self, name: str) -> Any:
        return self._query("SELECT type, output FROM invocations WHERE name = ? AND type NOT NULL", name)

    def _begin(self, name: str, thread: str) -> bool:
        """Return whether the thread has already taken an invocation's input."""
        position = ""
        if head := self.get_tuple({"configurable": {"thread_id": thread}}):
            answers = [value for _, channel, value in head.pending_writes or () if channel == RESUME]
            position = digest([head.checkpoint["id"], self.serde.dumps_typed(answers)])
        self._query("REPLACE INTO unfinished VALUES (?, ?)", thread, name)
        self._query("INSERT OR IGNORE INTO invocations (name, start) VALUES (?, ?)", name, position)
        return not self._query("SELECT 1 FROM invocations WHERE name = ? AND start = ?", name, position)

    def _follows_unfinished(self, name: str, thread: str) -> bool:
        return bool(self._query("SELECT 1 FROM unfinished WHERE thread = ? AND name != ?", thread, name))

    def _finish(self, name: str, output: object) -> None:
        recorded = self.serde.dumps_typed(output)
        with self.cursor() as cursor:
            cursor.execute("UPDATE invocations SET type = ?, output = ? WHERE name = ?", (*recorded, name))
            cursor.execute("DELETE FROM unfinished WHERE name = ?", (name,))

    def _fail(self, step: str, error: bytes) -> None:
        with self.cursor() as cursor:
            cursor.execute("REPLACE INTO failures VALUES (?, ?)", (step, error))

    def _failure(self, step: str) -> bytes | None:
        row = self._query("SELECT error FROM failures WHERE step = ?", step)
        return row[0] if row else None
