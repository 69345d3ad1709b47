"""Keeps the outcomes of tool calls that a failed turn has run, and that its rollback makes pending again.

A call is carried over if no model requested it in the turn that runs it, as when it waited for an approval.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING

from .._json import digest, dumps
from ..errors import StepFailed
from .memo import StepMemo
from .mutations import rename_step
from .session import Json

if TYPE_CHECKING:
    from .scope import Scope

# Stashes hold this key. No saved attribute starts with an underscore.
STATE_KEY = "_tool_calls"
CALLS_MAX = 100
_RESULT_BYTES_MAX = 1 << 20
_TOTAL_BYTES_MAX = 4 << 20
_TOO_LARGE = {"code": "step_failed", "message": "the call has run, but its result was too large to keep"}
CALL_MEMO: ContextVar[CallMemo | None] = ContextVar("prism_call_memo", default=None)


class CallMemo:
    """The outcomes of one tool call's steps, which are below `path`. `keep` gets each new outcome."""

    def __init__(self, path: str, kept: Json, keep: Callable[[str, Json], None]) -> None:
        self._relative, self._kept, self._keep = StepMemo(path, None).relative, kept, keep

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Use this memo for the calling code's steps, unless an enclosing tool call has one."""
        token = CALL_MEMO.set(CALL_MEMO.get() or self)
        try:
            yield
        finally:
            CALL_MEMO.reset(token)

    def recall(self, name: str) -> Json | None:
        """Return the outcome that a step had before the rollback."""
        if not (step := copy.deepcopy(self._kept.get(self._relative(name)))):
            return None
        rename_step(step.get("result"), step["name"], name)
        return {**step, "name": name}

    def remember(self, name: str, step: Json) -> None:
        """Note a step's outcome."""
        if step["state"] in ("COMPLETED", "FAILED"):
            outcome: Json = {field: step[field] for field in ("state", "result", "error") if field in step}
            if len(dumps(outcome)) > _RESULT_BYTES_MAX:
                outcome = {"state": "FAILED", "error": {**_TOO_LARGE, "kind": "ResultTooLarge"}}
            self._keep(self._relative(name), {**copy.deepcopy(outcome), "name": name})


class CarriedCalls:
    """One turn's view of the kept calls. Each has its `call`, a digest of its `arguments` and its `steps`."""

    def __init__(self, kept: list[Json]) -> None:
        self.kept = kept
        self._requested: set[str] = set()
        self._ran: dict[tuple[str, str], Json] = {}
        self._fatal: set[str] = set()

    def request(self, call: str) -> None:
        """Note a call that a model has requested in this turn."""
        self._requested.add(call)

    def memo(self, path: str, call: str, arguments: str) -> CallMemo | None:
        """Return the memo of a call that is about to run, if it is carried over."""
        if call in self._requested:
            return None
        kept: Json = next((it["steps"] for it in self.kept if _key(it) == (call, arguments)), {})
        return CallMemo(path, kept, self._ran.setdefault((call, arguments), dict(kept)).__setitem__)

    def note_failure(self, error: BaseException) -> None:
        """Let a step whose own error has ended the turn run again, or the call could never succeed."""
        chain = [error]
        for link in chain:
            inner = [link.__cause__ or link.__context__, *getattr(link, "exceptions", ())]
            chain += [it for it in inner if it is not None and it not in chain]
        self._fatal = {it.step for it in chain if isinstance(it, StepFailed)}

    def after_turn(self, *, rolled_back: bool) -> list[Json]:
        """Return the calls to keep for later turns."""
        kept = [it for it in self.kept if _key(it) not in self._ran]
        if not rolled_back:
            return [it for it in kept if it["call"] not in self._requested]
        for (call, arguments), steps in self._ran.items():
            if steps := without_steps(steps, self._fatal):
                kept.append({"call": call, "arguments": arguments, "steps": steps})
        while len(kept) > CALLS_MAX or len(dumps(kept)) > _TOTAL_BYTES_MAX:
            del kept[0]
        return kept


def _key(entry: Json) -> tuple[str, str]:
    return entry["call"], entry["arguments"]


def without_steps(steps: Json, names: Collection[str]) -> Json:
    """Return a call's outcomes, except those of the steps with these full names."""
    return {relative: step for relative, step in steps.items() if step["name"] not in names}


def call_key(tool: object, call_id: object) -> str:
    """Identify a call. Some providers number the calls of each response from the start."""
    return digest([tool, call_id])


def note_requests(scope: Scope, calls: Iterable[tuple[object, object]]) -> None:
    """Note the tool and the ID of each call in a model's response."""
    if scope.turn and not scope.attempt and scope.session.carried_calls:
        for tool, call_id in calls:
            scope.session.carried_calls.request(call_key(tool, call_id))


@contextmanager
def tool_call(fiber: Scope, tool: str, call_id: str, arguments: object) -> Iterator[None]:
    """Give the steps in a tool call's fiber the outcomes that they had in a failed turn."""
    calls = fiber.session.carried_calls if fiber.turn and not fiber.attempt else None
    if calls and (memo := calls.memo(fiber.path, call_key(tool, call_id), digest(arguments))):
        with memo.applied():
            yield
    else:
        yield
