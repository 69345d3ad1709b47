"""Records the argument changes of a step that has no result to carry them, in a step of their own."""

from __future__ import annotations

from itertools import count

from .._dual import block
from .._json import digest
from .attribute_steps import record_result
from .mutations import Mutations
from .scope import Scope, labelled

# Journals hold this label.
_LABEL = "prism.arguments"


class UnfinishedChanges:
    """Each attempt that fails or is cancelled after a change adds a record. A replay uses the last one."""

    def __init__(self, scope: Scope, mutations: Mutations) -> None:
        self._scope, self._mutations, self._added = scope, mutations, 0

    async def record(self) -> None:
        """Record the changes up to now, before the attempt's outcome becomes final."""
        if record := self._mutations.attach(None):
            self._added += 1
            await record_result(self._scope, self._name(self._earlier() + self._added), record)

    def restore(self) -> None:
        """Repeat the changes of an earlier process. This blocks, because the task may be cancelled."""
        session, numbers = self._scope.session, range(self._earlier(), 0, -1)
        if name := next((it for it in map(self._name, numbers) if it in session.history.sequences), None):
            self._mutations.restore(block(session.send("wait", {"steps": [name]}))["result"])

    def _earlier(self) -> int:
        return next(it for it in count() if self._name(it + 1) not in self._scope.session.history)

    def _name(self, number: int) -> str:
        return self._scope.qualify(f"{labelled(_LABEL, digest(self._mutations.step))}.{number}")
