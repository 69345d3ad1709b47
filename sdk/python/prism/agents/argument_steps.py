"""Records the facts about a step's arguments that its result cannot carry, in steps of their own."""

from __future__ import annotations

from contextlib import suppress
from itertools import count
from typing import Any

from .._dual import block
from .._json import digest
from ..errors import ApiError
from .attribute_steps import record_result
from .lost_changes import ChangeCheck
from .markers import mark
from .mutations import Mutations
from .scope import Scope, labelled

# Journals hold this label, followed by an attempt's number or by one of the two suffixes.
_LABEL = "prism.arguments"
_RETURNED, _STOPPED = "returned", "stopped"


class ArgumentRecords:
    """The records of one step. The plain methods block, so that no other task runs in between."""

    def __init__(self, scope: Scope, mutations: Mutations) -> None:
        self._scope, self._mutations, self._added = scope, mutations, 0

    async def record_unfinished(self) -> None:
        """Record the changes of an attempt that fails or is cancelled, before its outcome becomes final."""
        if record := self._mutations.attach(None):
            self._added += 1
            await record_result(self._scope, self._name(self._earlier() + self._added), record)

    def restore_unfinished(self) -> None:
        """Repeat the last changes that an earlier process has recorded."""
        numbers = range(self._earlier(), 0, -1)
        if recorded := next(filter(None, map(self._recorded, numbers)), None):
            self._mutations.restore(recorded)

    def record_return(self) -> None:
        """Record the entries that other code has changed while the outcome was on its way to the program."""
        if entries := self._mutations.overwritten():
            # Without the record, a replay expects the contents that the step left.
            with suppress(ApiError):
                block(record_result(self._scope, self._name(_RETURNED), entries))

    def check_return(self) -> None:
        """Note the missing changes, which fail the turn, or else the agent before its next new step."""
        session, mutations = self._scope.session, self._mutations
        if not mutations.arguments:
            return
        mutations.expect_overwritten(self._recorded(_RETURNED) or [])
        if missing := [change for change in mutations.missing.values() if not change.is_present()]:
            check = ChangeCheck(missing, self._note_stop, has_stopped=self._name(_STOPPED) in session.history)
            (session.attribute_edits or session).change_checks.append(check)

    def _note_stop(self) -> None:
        with suppress(ApiError):  # The agent then stops again.
            mark(self._scope, self._name(_STOPPED))

    def _recorded(self, suffix: int | str) -> Any:
        session, name = self._scope.session, self._name(suffix)
        if name not in session.history.sequences:
            return None
        return block(session.send("wait", {"steps": [name]}))["result"]

    def _earlier(self) -> int:
        return next(it for it in count() if self._name(it + 1) not in self._scope.session.history)

    def _name(self, suffix: int | str) -> str:
        return self._scope.qualify(f"{labelled(_LABEL, digest(self._mutations.step))}.{suffix}")
