"""The SQLite file of a `PrismStore`."""

from __future__ import annotations

from typing import Any

from langgraph.store.base import GetOp, Item, ListNamespacesOp, Op, PutOp, Result

from ..agents.directory import connect
from ..agents.session import Session
from ..errors import UsageError
from .langgraph_forks import FileOwners


class StoreFile:
    """An open store. A fork finds the original's items, even if their labels contain the name or key."""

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
        self._owners = FileOwners(connection, session, self._has_label)
        self._has_numeric_key = session.environ.get("PRISM_AGENT_KEY", "").isdigit()
        if self._owners.is_new:
            self._owners.claim()

    def batch(self, ops: list[Op]) -> list[Result]:
        """Run the operations. The results have the labels that the operations used."""
        given: dict[str, str] = {}
        with self._store.lock:
            stored = [self._translated(op, given) for op in ops]
        results = self._store.batch(stored)
        return [_relabelled(result, given) for result in results] if given else results

    def _has_label(self, label: str) -> bool:
        query = "SELECT 1 FROM store WHERE key = ? OR instr('.' || prefix || '.', ?)"
        return bool(self._connection.execute(query, (label, f".{label}.")).fetchone())

    def _translated(self, op: Op, given: dict[str, str]) -> Op:
        """Return the operation with stored labels, and note in `given` which labels they replace."""

        def stored(*labels: str) -> tuple[str, ...]:
            found = tuple(map(self._owners.stored_id, labels))
            given.update((new, old) for new, old in zip(found, labels) if new != old)
            return found

        if isinstance(op, (GetOp, PutOp)):
            (key,) = stored(op.key)
            # Items are often numbered, so a guess could overwrite another item.
            if key != op.key and self._has_numeric_key:
                raise UsageError(
                    f"cannot tell whether the item {op.key!r} is named after this fork's key, and so means "
                    f"the original's item {key!r}; give the fork a key that is not a number"
                )
            return op._replace(namespace=stored(*op.namespace), key=key)
        if isinstance(op, ListNamespacesOp):
            conditions = tuple(it._replace(path=stored(*it.path)) for it in op.match_conditions or ())
            return op._replace(match_conditions=conditions)
        return op._replace(namespace_prefix=stored(*op.namespace_prefix))


def _relabelled(result: Any, given: dict[str, str]) -> Any:
    if isinstance(result, Item):
        result.namespace, result.key = _relabelled(result.namespace, given), given.get(result.key, result.key)
    elif isinstance(result, list):
        return [_relabelled(part, given) for part in result]
    elif isinstance(result, tuple):
        return tuple(given.get(label, label) for label in result)
    return result
