"""Runs LangGraph graphs durably in an agent. Needs `langgraph` and `langgraph-checkpoint-sqlite`.

    graph = builder.compile(checkpointer=PrismSaver())
    result = invoke(graph, {"topic": "tides"})

Finished nodes never run again. An interrupted node restarts, and replays the Prism steps inside it.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import AsyncIterator, Generator, Sequence
from contextlib import contextmanager
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import CheckpointTuple
from langgraph.checkpoint.serde.base import SerializerProtocol
from langgraph.checkpoint.serde.types import RESUME
from langgraph.checkpoint.sqlite import SqliteSaver
from langgraph.config import get_config

from ._dual import BLOCKING, Async, Operation, call_user, in_thread
from ._json import digest
from .agents.directory import checkpoint, connect
from .agents.scope import RESOLVERS, Scope, current, labelled
from .errors import UsageError

__all__ = ["PrismSaver", "invoke"]

_task_scopes: dict[str, Scope] = {}


def _task_scope(scope: Scope) -> Scope:
    """Name steps after their graph task. Recovery skips finished tasks, so counts across tasks shift."""
    try:
        config = get_config()
    except RuntimeError:
        return scope
    if not isinstance(config.get("configurable", {}).get("__pregel_checkpointer"), PrismSaver):
        return scope
    node, _, task = config["metadata"]["langgraph_checkpoint_ns"].rpartition("|")[2].partition(":")
    label = labelled(node, digest(task))
    known = _task_scopes.setdefault(task, scope.child(scope.qualify(label)))
    return scope if scope.path.startswith(known.path) else known


RESOLVERS.append(_task_scope)


class PrismSaver(SqliteSaver):
    """A checkpointer in the agent's directory. A write returns once the cluster has saved it."""

    def __init__(self, file: str = "langgraph.db", *, serde: SerializerProtocol | None = None) -> None:
        super().__init__(connect(file), serde=serde)
        self.setup()
        self.conn.execute("CREATE TABLE IF NOT EXISTS invocations (name PRIMARY KEY, start, type, output)")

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
        if any(channel != RESUME for channel, _ in writes):
            _task_scopes.pop(task_id, None)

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

    def _begin(self, name: str, thread: str) -> tuple[bool, tuple[str, bytes] | None]:
        """Return whether the thread has already taken an invocation's input, and any recorded output."""
        position = ""
        if head := self.get_tuple({"configurable": {"thread_id": thread}}):
            answers = [value for _, channel, value in head.pending_writes or () if channel == RESUME]
            position = digest([head.checkpoint["id"], self.serde.dumps_typed(answers)])
        # The graph's first write saves this row too.
        with super().cursor() as cursor:
            cursor.execute("INSERT OR IGNORE INTO invocations (name, start) VALUES (?, ?)", (name, position))
            cursor.execute("SELECT start, type, output FROM invocations WHERE name = ?", (name,))
            start, kind, output = cursor.fetchone()
        return start != position, (kind, output) if kind else None

    def _finish(self, name: str, output: object) -> tuple[str, bytes]:
        recorded = self.serde.dumps_typed(output)
        with self.cursor() as cursor:
            cursor.execute("UPDATE invocations SET type = ?, output = ? WHERE name = ?", (*recorded, name))
        return recorded


@Operation
def invoke(graph: Any, input: Any, config: RunnableConfig | None = None, **options: Any) -> Async[Any]:
    """Invoke a graph once. A replay resumes it or returns its output, where `graph.invoke` would restart.

    The `thread_id` defaults to `main` and must be the same on a replay.
    """
    saver = graph.checkpointer
    if not isinstance(saver, PrismSaver):
        raise UsageError("the graph is not durable; compile it with checkpointer=PrismSaver()")
    configurable = {"thread_id": "main", **(config or {}).get("configurable", {})}
    options.update(config={**(config or {}), "configurable": configurable}, durability="sync")
    thread = str(configurable["thread_id"])
    name = current().claim(f"graph:{thread}")

    async def run() -> Any:
        started, recorded = await in_thread(lambda: saver._begin(name, thread))
        if recorded is None:
            method = graph.invoke if BLOCKING.get() else graph.ainvoke
            output = await call_user(lambda: method(None if started else input, **options))
            recorded = await in_thread(lambda: saver._finish(name, output))
        return saver.serde.loads_typed(recorded)

    return run()
