"""Runs the test's stand-ins for commands, jobs and sweeps."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from .._json import dumps
from ..agents.session import Json
from ..errors import describe
from .errors import Unsupported
from .records import Step, failure

_COMMAND = {"exit_code": 0, "stdout": "", "stderr": "", "timed_out": False, "truncated": False}


class Stubs:
    """A function for each kind of step."""

    def __init__(self) -> None:
        self.functions: dict[str, Callable[[Json], Any]] = {}
        self._started: set[tuple[Step, int]] = set()

    def is_due(self, step: Step) -> bool:
        """Return whether an open step needs a stub that has not run for this attempt."""
        return step.kind in ("command", "job", "sweep") and (step, step.attempt) not in self._started

    def run(self, step: Step, environ: dict[str, str]) -> Json | None:
        """Return the step's outcome, or `None` if it stays open."""
        kind, action = step.kind, json.loads(dumps(step.action))
        if kind not in self.functions:
            raise Unsupported(f"the runner starts no {kind}; call runner.stub_{kind}() to handle {action}")
        self._started.add((step, step.attempt))
        if kind == "command":
            action["env"] = {**environ, "PRISM_EFFECT_KEY": step.effect_key, **(action.get("env") or {})}
            given = self.functions[kind](action)
            result = {**_COMMAND, **({"stdout": given} if isinstance(given, str) else given or {})}
        else:
            try:
                if (given := self.functions[kind](action)) is None:
                    return None
            except AssertionError:
                raise
            except Exception as error:
                return failure("step_failed", f"job {step.effect_key} is FAILED: {describe(error)}")
            result = {"id": step.effect_key, "state": "COMPLETED", "results": [], **given}
        return {"result": json.loads(dumps(result))}
