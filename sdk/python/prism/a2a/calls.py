"""Runs a call as a sequence of steps. Journals depend on their labels, inputs and results."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from .._dual import BLOCKING, in_thread, is_task_cancellation
from ..agents.attempt import Attempt, AttemptEnd, run_step
from ..agents.fibers import cleanup
from ..agents.functions import declare
from ..agents.previews import preview
from ..agents.scope import Scope, current
from ..agents.session import Json
from ..agents.steps import current_step
from ..errors import Cancelled, StepCancelled, StepFailed
from .attempts import CallAttempts
from .open_tasks import OpenTasks
from .peer import PeerAddress
from .replies import ERROR_CODES, A2AError, A2AReply
from .tasks import FAILED_STATES

# The deadline ends the attempts, and each attempt sets the delay of the next.
_RETRYING: Json = {
    "on_crash": "retry",
    "max_attempts": 1_000_000_000,
    "on_exhausted": "raise",
    "backoff": {"initial": "10ms", "max": "10ms"},
}
_PARKING: Json = {"on_crash": "park", "on_exhausted": "park"}
# Each refusal of a message adds two steps to the journal.
_REFUSALS_MAX = 30
# The errors of a wait after which the task is not running.
_ENDED_CODES = (*FAILED_STATES, "timeout", "task_not_found")


class DurableCall:
    """One call, in its own scope."""

    def __init__(self, scope: Scope, attempts: CallAttempts, peer: PeerAddress, task: str | None) -> None:
        self._scope, self._attempts, self._url = scope, attempts, peer.url
        self._open_tasks = OpenTasks(scope.session, peer)
        # The remote task, once it is known.
        self._task = task
        # The route and the message, from the moment at which a cancellation must reach the peer.
        self._route: Json | None = None
        self._message: Json | None = None

    async def reply(self, content: Json | None) -> A2AReply:
        """Send a message, and wait for a result or a question. Without one, wait for the task's result."""
        with self._scope:
            try:
                snapshot = await self._reply(content)
            except BaseException as error:
                is_cancelled = isinstance(error, (Cancelled, StepCancelled)) or is_task_cancellation(error)
                if is_cancelled and self._route and not self._scope.session.ended:
                    with cleanup():
                        await self._cancel(self._route)
                raise
        snapshot.pop("mark", None)
        return A2AReply(**snapshot)

    async def cancel(self) -> bool:
        """Cancel the task, and return whether it has ended as cancelled."""
        with self._scope:
            return await self._cancel(await self._connect())

    async def abandon(self, message: str) -> None:
        """Cancel the task of another call, which has sent the message with this ID."""
        self._message = {"messageId": message}
        with self._scope:
            await self._cancel({"id": message})

    async def _reply(self, content: Json | None) -> Json:
        route = await self._connect()
        if content is None:
            self._route = route
        else:
            route, outcome = await self._deliver(
                route, {**content, "messageId": route["id"], "role": "ROLE_USER"}
            )
            if "reply" in outcome:
                return dict(outcome["reply"])
            self._route, self._task = route, outcome["task"]
        return dict(await self._step("wait", lambda it: self._follow(it, route, content is None)))

    def _follow(self, attempt: Attempt, route: Json, until_finished: bool) -> Json:
        try:
            snapshot = self._attempts.follow(attempt, route, str(self._task), until_finished)
        except AttemptEnd as end:
            if end.fields.get("kind") in _ENDED_CODES:
                self._open_tasks.remove(attempt, route["id"], self._task)
            raise
        update = self._open_tasks.remove if snapshot["state"] == "completed" else self._open_tasks.add
        update(attempt, route["id"], self._task)
        return snapshot

    def _send(self, attempt: Attempt, route: Json, message: Json) -> Json:
        try:
            outcome = self._attempts.send(attempt, route, message)
        except AttemptEnd as end:
            # The message was not sent. A task that it would have answered stays open.
            if end.fields.get("kind") == "timeout":
                self._open_tasks.remove(attempt, route["id"], None)
            raise
        if "task" in outcome:
            self._open_tasks.add(attempt, route["id"], outcome["task"])
        elif outcome:
            self._open_tasks.remove(attempt, route["id"], self._task if "reply" in outcome else None)
        return outcome

    async def _deliver(self, route: Json, message: Json) -> tuple[Json, Json]:
        """Return the last route, and an outcome with a `reply` or a `task`."""
        self._message, refusals = message, 0
        while True:
            self._route = route
            send = functools.partial(self._send, route=route, message=message)
            outcome = await self._step("send", send, shown=message["parts"])
            if "reply" in outcome or "task" in outcome:
                return route, outcome
            if refusal := outcome.get("refusal"):
                self._route, refusals = route if self._task else None, refusals + 1
                refusal["retry_after"] = max(refusal["retry_after"], min(2**refusals / 4, 60))
                refusal["is_transient"] &= refusals < _REFUSALS_MAX
                route = await self._connect(route, refusal)
                continue
            decision = await self._decide(route)
            route = await self._connect(route)
            if "task" in decision:
                return route, decision

    async def _decide(self, route: Json) -> Json:
        """Return an operator's decision. One that cannot be understood parks the agent again."""
        while True:
            decision = await self._step("unknown", lambda it: self._attempts.park(it, route), _PARKING)
            if isinstance(decision, dict) and (task := decision.get("task")) and isinstance(task, str):
                return {"task": task}
            if decision == {"resend": True}:
                return {}

    async def _connect(self, earlier: Json | None = None, refusal: Json | None = None) -> Json:
        def connect(attempt: Attempt) -> Json:
            route = self._attempts.connect(attempt, self._task, earlier, refusal)
            # The process may die as soon as the next step has sent the message.
            self._open_tasks.add(attempt, route["id"], self._task)
            return route

        return dict(await self._step("connect", connect))

    async def _cancel(self, route: Json) -> bool:
        def cancel(attempt: Attempt) -> str:
            task, state = self._attempts.cancel(attempt, route, self._task, self._message)
            self._open_tasks.remove(attempt, route["id"], task)
            return state

        try:
            return bool(await self._step("cancel", cancel) == "canceled")
        except A2AError:
            # Only the end of the run gives a task a second try.
            if self._scope.session.cancelled:
                self._open_tasks.give_up(route["id"], self._task)
            return False

    async def _step(
        self, label: str, work: Callable[[Attempt], Any], policy: Json = _RETRYING, shown: object = None
    ) -> Any:
        scope, is_blocking = current(), BLOCKING.get()
        request = {**scope.request(f"a2a.{label}", self._url, ordered=True), **policy, "writes": False}
        request["preview"] = preview({"url": self._url, **({"parts": shown} if shown else {})})
        declare(scope.session, request)

        def attempt() -> Any:
            bound = functools.partial(work, current_step())
            return bound() if is_blocking else in_thread(bound)

        try:
            return await run_step(scope, request, attempt, lambda _: False)
        except StepFailed as error:
            if error.type not in ERROR_CODES:
                raise
            raise A2AError(error.step, str(error.type), error.message, self._task) from None
