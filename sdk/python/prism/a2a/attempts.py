"""One attempt of each step of a call. The methods block, and end an unsuccessful attempt with `AttemptEnd`.

Waiting is a retry of the same step, so a wait of any length needs one journal entry and no process.
A *route* is the result of `connect`. It has the card's facts, the message's ID and the deadline.
"""

from __future__ import annotations

import sys
from typing import NoReturn

from ..agents.attempt import Attempt, AttemptEnd
from ..agents.session import Json
from .network import PeerFailure, PeerNetwork
from .peer import PeerAddress
from .protocol import REQUEST_SECONDS, PeerClient, read_card
from .tasks import ASKING_STATES, FAILED_STATES, FINISHED_STATES, is_same_status

# Each wait is about a quarter of the time so far.
_DELAY_MIN_SECONDS, _DELAY_FACTOR = 0.05, 1.25
_RETRY_AFTER_SECONDS_MAX = 3600
# An hour less than the extension promises, for differences between clocks.
_RESEND_SECONDS = 23 * 3600
# A direct reply arrives only when the agent's work is done.
_DIRECT_REPLY_SECONDS = 900
# The time for cancelling a task, which fits into an agent's default grace period.
_CANCEL_SECONDS, _CANCEL_REQUEST_SECONDS = 20, 5
# How long a server gets to show a message that it has received.
_SETTLE_SECONDS = 5


class CallAttempts:
    """The work of one call's steps."""

    def __init__(self, network: PeerNetwork, peer: PeerAddress, timeout: float, poll: float) -> None:
        self._network, self._peer, self._timeout, self._poll = network, peer, timeout, poll
        self._has_warned = False

    def connect(self, attempt: Attempt, task: str | None, earlier: Json | None, refusal: Json | None) -> Json:
        """Return a route. After a `refusal` of the message, first wait or fail, so that a resume sends it."""
        deadline = earlier["deadline"] if earlier and refusal else self._started(attempt) + self._timeout
        try:
            if refusal and attempt.number == 1:
                raise PeerFailure(**refusal)
            route = read_card(self._network, self._peer, self._seconds_until(deadline))
            if earlier or task:
                route["mark"] = earlier["mark"] if earlier else self._client(route).get(str(task))["mark"]
        except PeerFailure as failure:
            if not failure.is_transient or self._network.now() + self._delay(attempt, failure) >= deadline:
                self._fail(failure.code, failure.message)
            self._retry(attempt, failure, deadline)
        now, key = self._network.now(), earlier["id"] if earlier else attempt.effect_key
        # Nothing was sent yet, so an agent that was stopped for longer than the timeout gets it again.
        deadline = deadline if now < deadline else now + self._timeout
        caller = self._peer.fingerprint(key)
        return {"mark": None, **route, "id": key, "caller": caller, "time": now, "deadline": deadline}

    def send(self, attempt: Attempt, route: Json, message: Json) -> Json:
        """Return a `reply`, the `task` to wait for, a `refusal` without effect, or nothing if in doubt."""
        now, deadline = self._network.now(), route["deadline"]
        # A server remembers a message only for a time, and only for the same caller.
        may_resend = route["deduplicates"] and route["caller"] == self._peer.fingerprint(route["id"])
        if attempt.number > 1 and not (may_resend and now < min(deadline, route["time"] + _RESEND_SECONDS)):
            return self._search(attempt, route, message)
        if now >= deadline:
            self._fail("timeout", f"the timeout passed before the message to {self._peer.url} was sent")
        limit = REQUEST_SECONDS if may_resend else _DIRECT_REPLY_SECONDS
        try:
            snapshot = self._client(route, self._seconds_until(deadline, limit)).send(message)
        except PeerFailure as failure:
            if failure.is_unsent and attempt.number == 1 and not (may_resend and failure.is_transient):
                return {"refusal": vars(failure)}
            # An internal error is the server's answer, so a search could add nothing.
            if not failure.is_transient or (failure.code == "peer_error" and not may_resend):
                self._fail(failure.code, f"{failure.message}; the agent may have acted on the message")
            self._retry(attempt, failure, deadline)
        return {"reply": snapshot} if snapshot["state"] == "completed" else {"task": snapshot["task"]}

    def _search(self, attempt: Attempt, route: Json, message: Json) -> Json:
        deadline = route["deadline"]
        try:
            if task := self._client(route).find(message):
                return {"task": task}
        except PeerFailure as failure:
            # Any other failure means that the server cannot list its tasks.
            if failure.code == "unreachable" and self._network.now() < deadline + _CANCEL_SECONDS:
                self._retry(attempt, failure, deadline)
        if self._network.now() < self._started(attempt) + _SETTLE_SECONDS:
            self._wait(attempt, f"searching {self._peer.url} for message {route['id']}", deadline)
        if self._network.now() >= deadline:
            self._fail("abandoned", f"{self._peer.url} did not answer in time, but may act on the message")
        return {}

    def park(self, attempt: Attempt, route: Json) -> Json:
        """Park the agent with an unknown outcome. Only an operator's retry leads to another attempt."""
        if attempt.number > 1:
            return {"resend": True}
        message = (
            f"{self._peer.url} may have received message {route['id']}, but shows no task for it; "
            """resume with --retry to send it again, with --result '{"task": "ID"}', or with --fail"""
        )
        print(f"prism: {message}", file=sys.stderr)
        raise AttemptEnd(message=message, timed_out=True)

    def follow(self, attempt: Attempt, route: Json, task: str, until_finished: bool) -> Json:
        """Return the task's snapshot once it has a result or a new question. Cancel it at the deadline."""
        deadline, client = route["deadline"], self._client(route)
        name = f"task {self._peer.quote(task)} of {self._peer.url}"
        is_late = self._network.now() >= deadline
        try:
            snapshot = client.get(task)
            if snapshot["state"] in ASKING_STATES and not until_finished and self._is_new(route, snapshot):
                return snapshot
            if is_late and snapshot["state"] not in FINISHED_STATES:
                snapshot = client.cancel(task)
        except PeerFailure as failure:
            if not failure.is_transient:
                self._fail(failure.code, failure.message)
            if self._network.now() >= deadline + _CANCEL_SECONDS:
                self._fail(
                    "abandoned", f"{name} did not finish in time, and may still run: {failure.message}"
                )
            self._retry(attempt, failure, deadline)
        if (state := snapshot["state"]) == "completed":
            return snapshot
        if state == "canceled" and is_late:
            self._fail("timeout", f"{name} did not finish within {self._timeout:g}s, and was cancelled")
        reason = self._peer.quote(" ".join(part.get("text") or "" for part in snapshot["message"]))
        if state in FAILED_STATES:
            self._fail(state, f"{name} ended as {state}{reason and ': '}{reason}")
        if self._network.now() >= deadline + _CANCEL_SECONDS:
            self._fail("abandoned", f"{name} did not finish in time, and has not stopped")
        self._wait(attempt, f"{name} is {state}{reason and ': '}{reason}", deadline)

    def _is_new(self, route: Json, snapshot: Json) -> bool:
        """A task can still show the question that the message has answered."""
        if not (mark := route["mark"]) or not is_same_status(snapshot, mark):
            return True
        return not any(mark) and self._network.now() >= route["time"] + _SETTLE_SECONDS

    def cancel(
        self, attempt: Attempt, route: Json, task: str | None, message: Json | None
    ) -> tuple[str, str]:
        """Cancel a task, or the one with the message, and return its ID and final state.

        If the route has only the message's ID, this reads the card first.
        """
        problem, patience, started = "it has not stopped", _CANCEL_SECONDS, self._started(attempt)
        try:
            if "url" not in route:
                route = {**route, **read_card(self._network, self._peer, _CANCEL_REQUEST_SECONDS)}
            client = self._client(route, _CANCEL_REQUEST_SECONDS)
            if task := task or (client.find(message) if message else None):
                if (state := client.cancel(task)["state"]) in FINISHED_STATES:
                    return task, state
            else:
                problem, patience = f"it shows no task for message {route['id']}", _SETTLE_SECONDS
        except PeerFailure as failure:
            problem, patience = failure.message, _CANCEL_SECONDS if failure.is_transient else 0
        if self._network.now() < started + patience:
            self._wait(attempt, problem, started + patience)
        warning = f"{self._peer.url} may still work on a cancelled call: {problem}"
        print(f"prism: {warning}", file=sys.stderr)
        self._fail("abandoned", warning)

    def _client(self, route: Json, seconds: float | None = None) -> PeerClient:
        if seconds is None:
            seconds = max(self._seconds_until(route.get("deadline", float("inf"))), _CANCEL_REQUEST_SECONDS)
        return PeerClient(self._network, self._peer, route, seconds)

    def _seconds_until(self, deadline: float, limit: float = REQUEST_SECONDS) -> float:
        remaining = deadline - self._network.now()
        return min(max(remaining, 1), limit) if remaining > 0 else _CANCEL_REQUEST_SECONDS

    def _started(self, attempt: Attempt) -> float:
        return self._network.now() if attempt._started is None else attempt._started / 1000

    def _delay(self, attempt: Attempt, failure: PeerFailure | None = None) -> float:
        delay = min(_DELAY_MIN_SECONDS * _DELAY_FACTOR ** min(attempt.number - 1, 100), self._poll)
        return max(delay, min(failure.retry_after, _RETRY_AFTER_SECONDS_MAX)) if failure else delay

    def _retry(self, attempt: Attempt, failure: PeerFailure, deadline: float) -> NoReturn:
        if not self._has_warned:
            self._has_warned = True
            print(f"prism: {failure.message} (still trying)", file=sys.stderr)
        self._wait(attempt, failure.message, deadline, failure)

    def _wait(
        self, attempt: Attempt, reason: str, deadline: float, failure: PeerFailure | None = None
    ) -> NoReturn:
        remaining = deadline - self._network.now()
        delay = min(self._delay(attempt, failure), remaining if remaining > 0 else 1)
        raise AttemptEnd(message=reason, retry=True, retry_after=f"{int(delay * 1000) + 1}ms")

    def _fail(self, code: str, message: str) -> NoReturn:
        raise AttemptEnd(message=message, retry=False, kind=code)
