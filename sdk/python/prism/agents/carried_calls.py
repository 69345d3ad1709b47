"""Keeps the outcomes of tool calls that a failed turn has run, and that the history may list as pending.

A call is carried over if no model requested it in the turn that runs it, as when it waited for an approval.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from typing import TYPE_CHECKING

from .._dual import is_task_cancellation
from .._json import digest, dumps
from ..errors import ApiError, StepCancelled, StepFailed, UnrecordableResult, UsageError
from .memo import StepMemo
from .mutations import rename_step
from .pending_calls import PendingCalls
from .session import Json

if TYPE_CHECKING:
    from .scope import Scope

# Stashes hold this key. No saved attribute starts with an underscore.
STATE_KEY = "_tool_calls"
CALLS_MAX = 100
_RESULT_BYTES_MAX = 1 << 20
_TOTAL_BYTES_MAX = 4 << 20
_SMALL_RESULT_BYTES = 4 << 10
_TOO_LARGE = "the call has run, but its result was too large to keep"
_SKIPPED = (
    "the call was not run now, because it may have run in a turn that an operator skipped; "
    "check before requesting it again"
)
_INTERRUPTED = "the call was cancelled while it ran, and may have taken effect"
TURN_SKIPPED = "TurnSkipped"
# The kinds of the errors that stand in for a call's outcome. They are meant for the model.
STAND_IN_KINDS = ("OutcomeLost", "ResultTooLarge", TURN_SKIPPED)
# Prism raises these, possibly after the call's effect. A timeout has no kind.
_PRISM_KINDS = (None, ApiError.__name__, UnrecordableResult.__name__, UsageError.__name__)
CALL_MEMO: ContextVar[CallMemo | None] = ContextVar("prism_call_memo", default=None)


class CallMemo:
    """The outcomes of one tool call's steps, which are below `path`. `keep` gets each new outcome.

    If the call `may_have_run` in a skipped turn, its steps without an outcome fail instead of running.
    """

    def __init__(self, path: str, kept: Json, keep: Callable[[str, Json], None], may_have_run: bool) -> None:
        self._may_have_run = may_have_run
        self._relative, self._kept, self._keep = StepMemo(path, None).relative, kept, keep
        self._running: set[str] = set()

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Use this memo for the calling code's steps, unless an enclosing tool call has one."""
        outer = CALL_MEMO.get()
        # A delegate's call ends when its tool asks for approval, so only the tool's call is pending.
        applies = not outer or (self._may_have_run and not outer._may_have_run)
        token = CALL_MEMO.set(self if applies else outer)
        try:
            yield
        except BaseException as error:
            if isinstance(error, StepCancelled) or is_task_cancellation(error):
                self.interrupt()
            raise
        finally:
            CALL_MEMO.reset(token)
            # A step that the tool itself has abandoned, such as the loser of a race, keeps no outcome.
            self._running.clear()

    def interrupt(self) -> None:
        """Give the running steps of a cancelled call an outcome, so that they do not run again."""
        running, self._running = self._running, set()
        for name in sorted(running):
            self.interrupt_step(name)

    def interrupt_step(self, name: str) -> None:
        """Give an outcome to a step that has begun, but will not finish."""
        self.remember(name, _stand_in(name, "OutcomeLost", _INTERRUPTED))

    def has_outcome(self, name: str) -> bool:
        """Return whether a step would be recalled instead of running."""
        return self._may_have_run or self._relative(name) in self._kept

    def recall(self, name: str) -> Json | None:
        """Return the outcome that a step had before the rollback. Without one, the step is about to run."""
        if not self.has_outcome(name):
            self._running.add(name)
            return None
        if not (step := copy.deepcopy(self._kept.get(self._relative(name)))):
            return _stand_in(name, TURN_SKIPPED, _SKIPPED)
        rename_step(step.get("result"), step["name"], name)
        return {**step, "name": name}

    def remember(self, name: str, step: Json) -> None:
        """Note a step's outcome."""
        if step["state"] in ("COMPLETED", "FAILED"):
            self._running.discard(name)
            outcome: Json = {field: step[field] for field in ("state", "result", "error") if field in step}
            outcome = _limited({**outcome, "name": name}, _RESULT_BYTES_MAX)
            self._keep(self._relative(name), copy.deepcopy(outcome))


class CarriedCalls:
    """One turn's view of the kept calls. Each has its `call`, a digest of its `arguments` and its `steps`."""

    def __init__(self, kept: list[Json], pending: PendingCalls) -> None:
        self.kept, self.pending = kept, pending
        self._requested: set[str] = set()
        self._ran: dict[tuple[str, str], Json] = {}
        self._fatal: set[str] = set()

    def request(self, call: str) -> None:
        """Note a call that a model has requested in this turn."""
        self._requested.add(call)
        self.pending.note(call, is_pending=True)

    def memo(self, path: str, call: str, arguments: str) -> CallMemo | None:
        """Return the memo of a call that is about to run, if it is carried over."""
        if call in self._requested:
            return None
        kept: Json = next((it["steps"] for it in self.kept if _key(it) == (call, arguments)), {})
        ran = self._ran.setdefault((call, arguments), dict(kept))
        return CallMemo(path, kept, ran.__setitem__, self.pending.may_have_run(call))

    def unclaimed(self) -> dict[str, Json]:
        """Return the kept steps of each call that this turn has neither run nor seen requested."""
        unused = [it for it in self.kept if _key(it) not in self._ran]
        return {it["call"]: it["steps"] for it in unused if it["call"] not in self._requested}

    def note_failure(self, error: BaseException) -> None:
        """Note the steps that have ended the turn. Their outcomes would end every later one."""
        chain = [error]
        for link in chain:
            inner = [link.__cause__ or link.__context__, *getattr(link, "exceptions", ())]
            chain += [it for it in inner if it is not None and it not in chain]
        self._fatal = {it.step for it in chain if isinstance(it, StepFailed)}

    def after_turn(self, *, has_failed: bool) -> list[Json]:
        """Return the calls to keep for later turns. A method can fail before it updates its history."""
        kept = [it for it in self.kept if _key(it) not in self._ran]
        if not has_failed:
            return [it for it in kept if it["call"] not in self._requested]
        for (call, arguments), steps in self._ran.items():
            steps = {key: after_fatal(it) if it["name"] in self._fatal else it for key, it in steps.items()}
            if steps := {key: it for key, it in steps.items() if it}:
                kept.append({"call": call, "arguments": arguments, "steps": steps})
        return _within_limits(kept)


def _within_limits(calls: list[Json]) -> list[Json]:
    """Drop old results before whole calls, because a call that is not kept runs again."""
    calls = calls[-CALLS_MAX:]
    for index, call in enumerate(calls):
        if len(dumps(calls)) <= _TOTAL_BYTES_MAX:
            return calls
        steps = {key: _limited(step, _SMALL_RESULT_BYTES) for key, step in call["steps"].items()}
        calls[index] = {**call, "steps": steps}
    while len(dumps(calls)) > _TOTAL_BYTES_MAX:
        del calls[0]
    return calls


def _limited(step: Json, bytes_max: int) -> Json:
    return step if len(dumps(step)) <= bytes_max else _stand_in(step["name"], "ResultTooLarge", _TOO_LARGE)


def _key(entry: Json) -> tuple[str, str]:
    return entry["call"], entry["arguments"]


def _stand_in(name: str, kind: str, message: str) -> Json:
    error = {"code": "step_failed", "message": message, "kind": kind}
    return {"name": name, "state": "FAILED", "error": error}


def after_fatal(step: Json) -> Json | None:
    """Return the outcome to keep for a step that has failed its turn. After its own error, it runs again."""
    error = step.get("error")
    if not error or error.get("kind") in STAND_IN_KINDS:
        return step
    if error.get("kind") not in _PRISM_KINDS:
        return None
    message = f"the call has run and may have taken effect, but has no result: {error['message']}"
    return _stand_in(step["name"], "OutcomeLost", message)


def call_key(tool: object, call_id: object) -> str:
    """Identify a call. Some providers number the calls of each response from the start."""
    return digest([tool, call_id])


def carried_calls_of(scope: Scope) -> CarriedCalls | None:
    """Return the calls of the turn that a scope belongs to. A replay skips the code inside a step."""
    return scope.session.carried_calls if scope.turn and not scope.attempt else None


def note_requests(scope: Scope, calls: Iterable[tuple[object, object]]) -> None:
    """Note the tool and the ID of each call in a model's response."""
    if carried := carried_calls_of(scope):
        for tool, call_id in calls:
            carried.request(call_key(tool, call_id))


@contextmanager
def tool_call(fiber: Scope, tool: str, call_id: str, arguments: object) -> Iterator[None]:
    """Give the steps in a tool call's fiber the outcomes that they had in a failed turn."""
    if not (calls := carried_calls_of(fiber)):
        yield
        return
    call = call_key(tool, call_id)
    memo = calls.memo(fiber.path, call, digest(arguments))
    # After another exception, such as a request for approval, the call stays pending.
    try:
        with memo.applied() if memo else nullcontext():
            yield
    except StepFailed:
        calls.pending.note(call, is_pending=False)
        raise
    calls.pending.note(call, is_pending=False)
