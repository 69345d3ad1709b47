"""Records the details of a failed attempt, because the error of a step is only a message.

The details are the result of a step inside the attempt. The outer step still fails, so `resume` retries it.
"""

from __future__ import annotations

from typing import Any

from .._dual import block
from .._json import digest
from ..agents.attempt import run_step
from ..agents.attribute_records import split_record
from ..agents.pins import BOOKKEEPING
from ..agents.scope import Scope, current, labelled
from ..agents.steps import current_step


class FailureDetails:
    """The details of one step's last attempt."""

    def __init__(self, scope: Scope, step: str) -> None:
        self._session, self._step = scope.session, step
        self._executed = False
        self._value: Any = None

    def begin(self) -> None:
        """Start an attempt."""
        self._executed, self._value = True, None

    async def record(self, value: object) -> None:
        """Record a JSON value from inside an attempt that is about to fail."""
        if self._session.replays:
            scope = current()
            request = {**scope.request("details", None, _name(current_step().number)), **BOOKKEEPING}
            self._value = await run_step(scope, request, lambda: value, lambda _: False)

    def read(self) -> Any:
        """Return the value after the step has failed, or `None` if its last attempt recorded nothing."""
        if self._executed or self._step not in self._session.history.sequences:
            return self._value
        name = f"{self._step}/{_name(self._fetch(self._step)['attempt'])}"
        return split_record(self._fetch(name))[0] if name in self._session.history.sequences else None

    def _fetch(self, name: str) -> dict[str, Any]:
        # Blocking keeps other tasks from overtaking this one, which they did not in the first run.
        return block(self._session.send("wait", {"steps": [name]}))


def _name(attempt: int) -> str:
    return labelled("error.details", digest(attempt))
