"""Carries the outcomes of steps across a stash, for an adapter whose task resumes in a later turn."""

from __future__ import annotations

import copy
import re

from .attribute_records import SKIPPED
from .mutations import rename_step
from .session import Json

_RESTARTS = re.compile(r"\++(?=/|$)")


class StepMemo:
    """The outcomes of a task's steps. An interrupted task may resume after a stash has dropped them."""

    def __init__(self, path: str, saved: Json | None) -> None:
        self.path = path
        # Under the same path, the journal has the steps, and may have newer outcomes.
        self._dropped: Json = saved["steps"] if saved and saved["path"] != path else {}
        self.steps: Json = dict(saved["steps"]) if saved else {}
        if saved and saved["path"] == path:
            self._dropped = {name: self.steps[name] for name in saved["dropped"]}

    def relative(self, name: str) -> str:
        """Return the part of a step's name that is the same in every execution of the task."""
        return _RESTARTS.sub("", name.removeprefix(self.path))

    def recall(self, name: str) -> Json | None:
        """Return the outcome of a step that a stash has dropped."""
        if not (step := copy.deepcopy(self._dropped.get(self.relative(name)))):
            return None
        rename_step(step.get("result"), step.get("name", name), name)
        return {**step, "name": name}

    def remember(self, name: str, step: Json) -> None:
        """Keep an outcome, unless it belongs to a fiber that stashes."""
        if step["state"] in ("COMPLETED", "FAILED") and "@" not in (key := self.relative(name)):
            self.steps[key] = {**copy.deepcopy(step), "name": name}
            self.steps[key].pop(SKIPPED, None)

    def dump(self) -> Json:
        """Return the `saved` argument of the task's next execution."""
        return {"path": self.path, "steps": dict(self.steps), "dropped": list(self._dropped)}
