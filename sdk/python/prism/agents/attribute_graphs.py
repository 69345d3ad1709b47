"""Notices the changes that a graph's nodes make to the actor's attributes outside steps.

No record can keep them: a replay skips a finished node, but runs an interrupted one again.
"""

from __future__ import annotations

from collections.abc import Callable

from .attribute_records import Edit, attribute_of, lost_edit
from .attribute_watcher import AttributeWatcher
from .attributes import Attributes
from .mutations import Mutations

_CAUSE = "a replay would skip the graph's node that changed it; change it in a tool or a @prism.step"


class NodeChanges:
    """Gives `note` a lost edit for each such change, once its node may have finished."""

    def __init__(
        self, actor: object, attributes: Attributes, graph: Mutations, note: Callable[[Edit], None]
    ) -> None:
        self._note = note
        self._tasks: set[str] = set()
        self._watcher = AttributeWatcher(actor, attributes, self._found)
        self._watcher.begin(graph)

    def access(self, name: str, task: str | None) -> None:
        """Note that a task's own code, or else other code, is about to use an attribute."""
        if task:
            self._tasks.add(task)
        self._watcher.access(name, "step" if task else "turn")

    def check(self, running: str | None = None) -> None:
        """Note the changes, unless they all belong to the task that is still `running`."""
        if self._tasks - {running}:
            self._watcher.flush()

    def _found(self, edit: Edit) -> None:
        if edit["kind"] == "step" or edit.get("is_certain"):
            self._note(lost_edit(attribute_of(edit), _CAUSE, is_certain=True))
