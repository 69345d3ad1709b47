"""The store for a graph's long-term memory."""

from __future__ import annotations

import asyncio
import functools
import threading
from collections.abc import Iterable
from typing import Any

from langgraph.store.base import BaseStore, Op, PutOp, Result
from langgraph.store.memory import InMemoryStore

from ..agents.directory import connect, directory
from ..agents.scope import current, in_agent, reading_scope
from ..errors import UsageError
from .langgraph_saver import save
from .langgraph_tasks import RUN

_opening = threading.Lock()


class PrismStore(BaseStore):
    """A store in the agent's directory. Write to it in a node, a tool or a step.

    A write is an effect, so a failed turn keeps it. `index` enables semantic search, as in `SqliteStore`.
    """

    def __init__(self, file: str = "langgraph-store.db", *, index: Any = None) -> None:
        self._file, self._index = file, index

    def batch(self, ops: Iterable[Op]) -> list[Result]:
        ops = list(ops)
        writes = any(isinstance(op, PutOp) for op in ops)
        if writes and not (current().attempt or RUN.get()):
            raise UsageError("a replay would repeat this write to a PrismStore; move it into a @prism.step")
        results = self._open().batch(ops)
        if writes:
            save()
        return results

    async def abatch(self, ops: Iterable[Op]) -> list[Result]:
        return await asyncio.to_thread(self.batch, ops)

    def _open(self) -> BaseStore:
        """Return the calling agent's store. A test runs several agents in one process."""
        # This loads a native extension, which a program without a store does not need.
        from langgraph.store.sqlite import SqliteStore

        opened = reading_scope().session.adapter_state
        with _opening:
            if (key := (PrismStore, directory() / self._file)) not in opened:
                connection = connect(self._file)
                # The store begins its own transactions.
                connection.isolation_level = None
                # A read-only method may be the first to need the file.
                connection.execute("PRAGMA query_only = OFF")
                created = SqliteStore(connection, index=self._index)
                created.setup()
                opened[key] = created
        store: BaseStore = opened[key]
        return store


@functools.cache
def install() -> None:
    """Refuse the writes that an actor would forget when its process stops."""
    native = InMemoryStore._apply_put_ops

    def apply(store: InMemoryStore, put_ops: Any) -> None:
        # A subclass may save its contents.
        if put_ops and type(store) is InMemoryStore and in_agent():
            scope = reading_scope()
            if scope.turn and scope.session.turn_listeners is not None:
                raise UsageError(
                    "an InMemoryStore loses its contents whenever the actor's process stops; "
                    "compile the graph with store=PrismStore() from prism.langgraph"
                )
        native(store, put_ops)

    InMemoryStore._apply_put_ops = apply  # type: ignore[method-assign,assignment]
