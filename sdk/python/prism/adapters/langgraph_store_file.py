"""The SQLite file of a `PrismStore`."""

from __future__ import annotations

from typing import Any

from langgraph.store.base import GetOp, ListNamespacesOp, Op, PutOp, Result

from ..agents.directory import connect
from ..agents.session import Session
from .langgraph_forks import FileOwner


class StoreFile:
    """An open store."""

    def __init__(self, session: Session, file: str, index: Any) -> None:
        # This loads a native extension, which a program without a store does not need.
        from langgraph.store.sqlite import SqliteStore

        self._connection = connection = connect(file)
        # The store begins its own transactions.
        connection.isolation_level = None
        # A read-only method may be the first to need the file.
        connection.execute("PRAGMA query_only = OFF")
        self._store = SqliteStore(connection, index=index)
        self._store.setup()
        self._owner = FileOwner(connection, session)
        with connection:
            connection.execute("BEGIN")
            self._owner.claim(self._labels_with)

    def close(self) -> None:
        """Close the file."""
        self._connection.close()

    def batch(self, ops: list[Op]) -> list[Result]:
        """Run the operations."""
        for op in ops:
            for label in _labels(op):
                self._owner.check("store label", label)
        return self._store.batch(ops)

    def _labels_with(self, text: str) -> set[str]:
        query = "SELECT prefix, key FROM store WHERE instr(prefix, ?) OR instr(key, ?)"
        rows = self._connection.execute(query, (text, text))
        return {label for prefix, key in rows for label in (*prefix.split("."), key) if text in label}


def _labels(op: Op) -> tuple[str, ...]:
    if isinstance(op, (GetOp, PutOp)):
        return (*op.namespace, op.key)
    if isinstance(op, ListNamespacesOp):
        return tuple(label for condition in op.match_conditions or () for label in condition.path)
    return op.namespace_prefix
