"""The store for a graph's long-term memory."""

from __future__ import annotations

import asyncio
import functools
import threading
from collections.abc import Iterable
from typing import Any

from langgraph.store.base import BaseStore, Op, PutOp, Result
from langgraph.store.memory import InMemoryStore

from ..agents.directory import directory
from ..agents.forks import BEFORE_FORK
from ..agents.scope import current, in_agent, reading_scope
from ..errors import UsageError
from .langgraph_saver import save
from .langgraph_store_file import StoreFile
from .langgraph_tasks import RUN

_opening = threading.Lock()


class PrismStore(BaseStore):
    """A store in the agent's directory. Write to it in a node, a tool or a step.

    A write is an effect, so a failed turn keeps it. `index` enables semantic search, as in `SqliteStore`.
    """

    def __init__(self, file: str = "langgraph-store.db", *, index: Any = None) -> None:
        self._file, self._index = file, index
        BEFORE_FORK[PrismStore, file] = functools.partial(_prepare_for_fork, file)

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

    def _open(self) -> StoreFile:
        """Return the calling agent's store. A test runs several agents in one process."""
        session = reading_scope().session
        with _opening:
            if (key := (PrismStore, directory() / self._file)) not in session.adapter_state:
                session.adapter_state[key] = StoreFile(session, self._file, self._index)
        store: StoreFile = session.adapter_state[key]
        return store


def _prepare_for_fork(file: str) -> None:
    """The first use after an adoption records the file's new owner, which must not follow a fork."""
    session, path = reading_scope().session, directory() / file
    with _opening:
        if path.exists() and (PrismStore, path) not in session.adapter_state:
            StoreFile(session, file, None).close()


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
