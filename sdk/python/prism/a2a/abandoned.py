"""Cancels the remote tasks of a cancelled turn.

That turn's process was killed, so the next process reads the calls from the turn's recorded steps.
Cancelling is idempotent, and so is not a step.
"""

from __future__ import annotations

import itertools
import re
import sys
import time
from types import SimpleNamespace
from typing import NamedTuple, cast

from ..agents.attempt import Attempt, AttemptEnd
from ..agents.session import Json, Session
from .attempts import CallAttempts
from .network import PeerNetwork
from .peer import PeerAddress

_RETRY_SECONDS = 0.5
# The journal has no credentials, so they come from the handles that the program has created.
_known_peers: dict[object, PeerAddress] = {}


class AbandonedCall(NamedTuple):
    """A call whose task may be unfinished. It has no `task` if its message is in doubt."""

    route: Json
    task: str | None


def note_peer(peer: PeerAddress) -> None:
    _known_peers[peer.url, peer.endpoint, peer.fingerprint("")] = peer


def abandoned_calls(steps: list[Json]) -> list[AbandonedCall]:
    """Return the unfinished calls among a turn's steps, which are in the order in which they ended."""
    routes: dict[str, Json] = {}
    calls: dict[str, AbandonedCall] = {}
    for step in steps:
        fiber, _, name = step["name"].rpartition("/")
        result = step["result"] if isinstance(step.get("result"), dict) else {}
        if name.startswith("a2a.connect") and "peer" in result:
            routes[fiber] = result
        elif re.match(r"a2a\.(send|unknown|wait)", name) and (route := routes.get(fiber)):
            earlier = calls.pop(fiber, None)
            has_ended = not result.get("task") or result.get("state") == "completed"
            if not (step["state"] == "COMPLETED" and has_ended):
                task = result.get("task") or (earlier.task if earlier else None) or route["task"]
                calls[fiber] = AbandonedCall(route, task)
    return list(calls.values())


def cancel_at_start(session: Session) -> None:
    """Cancel the calls of all known peers. The others wait for the next call to their peer."""
    cancel_abandoned(session, list(_known_peers.values()))
    for url in {call.route["peer"][0] for call in _remaining(session)}:
        advice = "create its A2AAgent outside the actor's methods, so that a new process can cancel the task"
        print(f"prism: {url} may still work on a call of the cancelled turn; {advice}", file=sys.stderr)


def cancel_abandoned(session: Session, peers: list[PeerAddress]) -> None:
    """Cancel the calls to these peers. This blocks."""
    network, remaining = session.adapter_state.get(PeerNetwork) or PeerNetwork(), _remaining(session)
    started = network.now()
    for call in list(remaining):
        matching = [it for it in peers if [it.url, it.endpoint] == call.route["peer"]]
        # A token may have been replaced since the call.
        matching.sort(key=lambda it: it.fingerprint(call.route["id"]) != call.route["caller"])
        if matching:
            _cancel(CallAttempts(network, matching[0], 0, _RETRY_SECONDS), call, started)
            remaining[:] = [it for it in remaining if it is not call]


def _remaining(session: Session) -> list[AbandonedCall]:
    if AbandonedCall not in session.adapter_state:
        session.adapter_state[AbandonedCall] = abandoned_calls(session.started.get("cancelled_steps", []))
    return cast("list[AbandonedCall]", session.adapter_state[AbandonedCall])


def _cancel(attempts: CallAttempts, call: AbandonedCall, started: float) -> None:
    for number in itertools.count(1):
        attempt = cast(Attempt, SimpleNamespace(number=number, _started=started * 1000))
        try:
            attempts.cancel(attempt, call.route, call.task, {"messageId": call.route["id"]})
            return
        except AttemptEnd:
            time.sleep(_RETRY_SECONDS)
