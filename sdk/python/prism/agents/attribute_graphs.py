"""Notices the changes that a graph's nodes make to the actor's attributes outside steps.

No record can keep them: a replay skips a finished node, but runs an interrupted one again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from .attribute_records import Edit, attribute_of, lost_edit
from .attribute_watcher import AttributeWatcher
from .attributes import Attributes
from .markers import mark
from .mutations import Mutations
from .scope import Scope

# Journals hold this start of a marker's label. The attribute's name follows.
_LABEL = "prism.node:"
_CAUSE = "a replay would skip the graph's node that changed it; change it in a tool or a @prism.step"


def recorded_changes(scope: Scope) -> Iterator[tuple[str, str]]:
    """Yield the attribute and the cause for each marker of an invocation."""
    start = scope.prefix + _LABEL
    return ((name[len(start) :], _CAUSE) for name in scope.session.history.paths if name.startswith(start))


class NodeChanges:
    """Records a marker and gives `note` a lost edit for each change, once its node may have finished."""

    def __init__(
        self, actor: object, attributes: Attributes, scope: Scope, note: Callable[[Edit], None]
    ) -> None:
        self._scope, self._note = scope, note
        self._marked: set[str] = set()
        self._tasks: set[str] = set()
        self._watcher = AttributeWatcher(actor, attributes, self._found)
        self._watcher.begin(Mutations(scope.session, scope.path, {}))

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
            self._note(lost_edit(name := attribute_of(edit), _CAUSE, is_certain=True))
            if name not in self._marked:
                self._marked.add(name)
                # A longer label would lose its start.
                mark(self._scope, self._scope.qualify(_LABEL + name.encode()[:64].decode(errors="ignore")))
